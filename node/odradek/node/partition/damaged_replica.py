"""A replica whose log lost a part: whether it may lead, and how it becomes whole. Pure.

What counts as a loss, and what the log does with it, is in `odradek.storage.log.damage`. Of the replica:

1. While another replica is in the ISR or eligible to lead, that one has what is missing here. This one does not lead,
   and tells the controller that it is LOST (`directories`): so it leaves the ISR and the eligible leader replicas.
2. As a follower outside the ISR and the ELR, it cuts its log at the first loss and fetches everything from there on
   (`CatchUp.repair`). Then it joins the ISR as any other.
3. If no other replica counts, this one has the most. It leads, and serves what it has. Its log starts where it did, so
   that followers which have the older records keep them; as soon as one is in sync, rule 1 holds.
4. The only replica of a partition starts at the first record that is left.

The controller keeps the last replica that counts, whatever is said of it: several may be damaged at once.
"""

from __future__ import annotations

from odradek.node.metadata.image import PartitionImage


def must_leave_isr(partition_image: PartitionImage, node_id: int, damaged_offset: int) -> bool:
    """Whether this node's replica counts as complete, is not, and another one counts as well."""
    if damaged_offset < 0:
        return False
    complete = {*partition_image.isr, *partition_image.eligible_leader_replicas}
    return node_id in complete and len(complete) > 1
