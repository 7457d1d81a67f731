"""Implements the group coordinator as a pure state machine: groups of all types, and their committed offsets.

Start with `shard`. The rebalance protocols are in `classic`, and in `modern` with `consumer` and `streams`.

docs/use/groups.md has the main differences from Kafka 4.4. These are the smaller ones:

* While a consumer group waits for an assignment, a member with twice the average number of partitions gets half the
  heartbeat interval, because the others wait for it. No interval is shorter, since librdkafka uses it as a timeout.
* An assignment raises the epochs once for each MiB of changed targets, because it takes several log entries.
* A pattern is matched during the heartbeat. It matches an internal topic only if an alternative begins with `__`.
* A response may be lost. So a static member may repeat its join with the same member id, and a new coordinator resends
  each assignment. A streams member that reports other tasks, or a share member that sends its previous epoch, gets its
  assignment again too.
* A group with the assignor `range`, `roundrobin` or `cooperative-sticky` is converted whatever user data it sends. No
  running group is converted if its subscriptions and assignments exceed 3 MiB.
* A static classic member that converts a group back may become its leader. Its JoinGroup starts and awaits a rebalance
  if another member would otherwise not learn of its partitions.
* Moving replicas to other racks does not raise the group epoch, because no partition would move.
* The description of a streams group has the partition counts of its changelog topics, where Kafka shows 0.
* A share member gets its partitions with its first heartbeat, and its id may be longer than 36 characters.
* An offset commit for a share group gets ILLEGAL_GENERATION before version 9, which introduced GROUP_ID_NOT_FOUND.
* A share group's start offset cannot be set below -1. An offset beyond the end is shown as the end, with a lag of 0.
"""
