"""The commands that change the shape of a cluster: `cluster decommission`, `cluster rebalance`, `topic set-replicas`
and `cluster voters`.

Start with `planner`, which decides where replicas go, and `moves`, which carries that out. `ring_planner` adds the
moves into the ring of brokers. The commands keep no state: each plans from what the cluster shows, so running one
again continues it.

A planner inside the controller would need stored state, and could not ask for confirmation. The cost is that a task
completes only while its command runs.
"""
