"""The rules for a replica with corrupt or missing records (`storage/log/damage`): when it may lead, how it is repaired.

1. While another replica is in the ISR or the eligible leader replicas (ELR), that one has the missing records. The
   damaged replica does not lead. It reports its directory as LOST (`log_dirs/directories`), and so leaves both sets.
2. As a follower outside the ISR and the ELR, it overwrites a batch that has a wrong checksum with the leader's. At any
   other loss it truncates its log, and fetches everything from there on (`replication/follower/mending`). Then it joins
   the ISR like any other follower.
3. If no other replica is in either set, the damaged one is the best, so it leads and serves what it has. Its log start
   offset stays, so that followers with the older records keep them. When one of them is in sync, rule 1 holds.
   But if its whole log is gone, it begins at offset 0, and the followers truncate theirs as after an unclean election.
4. The only replica of a partition moves its log start offset past records that are missing at its beginning.
5. The empty log of a topic that was created while the broker ran is not damaged: what it lacks was an older topic's.

The controller never removes the last electable replica, because several replicas may be damaged at once.

In Kafka, a leader that has lost its oldest files makes its followers delete the same records, which rule 1 prevents.
A truncation copies intact records again too, because missing ones cannot be inserted into the middle of a file.
"""

from __future__ import annotations

from odradek.node.metadata.image import PartitionImage


def must_leave_isr(partition_image: PartitionImage, node_id: int, damaged_offset: int) -> bool:
    """Whether the local replica has lost records, and is in the ISR or eligible leader replicas along with another."""
    if damaged_offset < 0:
        return False
    complete = {*partition_image.isr, *partition_image.eligible_leader_replicas}
    return node_id in complete and len(complete) > 1
