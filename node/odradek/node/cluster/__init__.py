"""A broker's membership in the cluster: registration, heartbeats, its lease, the addresses of other brokers, and its
other requests to the controller.

Start with `lifecycle`. `slow_disks` finds a fault that heartbeats report. `addresses` and `partition_descriptions` show
the cluster to clients. `progress` reads how far backups, a standby and a migration are.

How a sick node is set aside:

1. `net/reachability` learns from the kernel that another node acknowledges nothing, and tries to connect to it. If that
   fails, it aborts the connections there, which starts Raft's elections.
2. If the node's heartbeats have stopped too, `controller/brokers/sessions` ends its session as soon as its lease has
   ended.
3. Otherwise `cluster/unreachable_peers` puts the node into this broker's heartbeats. `controller/brokers/broken_links`
   finds the host that is an end of all broken links, and `controller/brokers/set_aside` has it fenced.
4. On that host, `cluster/service_state` reports that the node is out of service. `quorum/shard_leaders` gives up its
   coordinator shards, and the listeners send its clients away.
"""
