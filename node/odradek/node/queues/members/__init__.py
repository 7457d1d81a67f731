"""Makes a node's AMQP consumers and gRPC workers members of their queues' share groups.

Membership lets any node list and count a queue's consumers, and keeps other consumers away from an exclusive one.
Locks do not depend on it: a partition's leader never asks who is in the group. So the group lists each AMQP consumer,
while the leader sees one hosted member for all those at a node.

* `member` joins a group, and sends a heartbeat when something has changed.
* `batched_heartbeat` keeps all members of a coordinator shard alive with one request, and learns which of their
  groups have changed.
* `admission` adds AMQP's rules: exclusive consumers, and queues that end with their last consumer.
* `spares` keeps the member of a cancelled consumer for the next one, which then costs no write to Raft.
* `single_active` has all consumers but one wait, in a queue with a single active consumer.
"""
