"""Implements the group coordinator as a pure state machine: groups of all types, and their committed offsets.

Start with `shard`. The rebalance protocols are in `modern`, with `consumer` and `streams`, and in `classic`, Kafka's
older one, in which one of the members computes the assignment.

The path of a rebalance:

1. A new consumer sends ConsumerGroupHeartbeat to its coordinator. For a gRPC client, `gateway/consume` sends this
   request.
2. `coordinator/runtime` finds the group's shard, and calls the state machine in `groups/shard`.
3. `groups/modern/protocol` adds the member. An algorithm from `groups/assignors` computes which partitions each member
   should have.
4. With each heartbeat, `groups/modern/group` brings the sender's partitions closer to that assignment. A member gets a
   partition only after the previous owner has given it up. Each response waits until Raft has committed the change.
5. When all members have their partitions, `groups/history` records the rebalance's cause and duration.

The path of an offset commit:

1. `api/kafka/handlers/offsets` finds the request's topics. A small commit at its coordinator takes the fast path there,
   past the router. One that a broker forwards to a separate controller does not.
2. `groups/offsets` checks the member, extends its session, and makes a record.
3. `coordinator/runtime` puts the records of all commands of this event loop iteration into one Raft entry.
4. Once that is committed, `groups/stored` applies it on each controller, and the clients get their responses.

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
