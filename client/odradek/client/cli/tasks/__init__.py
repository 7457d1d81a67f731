"""The commands that change the shape of a cluster: `cluster decommission`, `cluster rebalance`, `topic set-replicas`
and `cluster voters`.

Start with `planner`, which decides where replicas go, and `moves`, which carries that out. `ring_planner` adds the
moves into the ring of brokers. The commands keep no state: each plans from what the cluster shows, so running one
again continues it."""
