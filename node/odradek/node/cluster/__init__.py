"""A broker's membership in the cluster: registration, heartbeats, its lease, the addresses of other brokers, and its
other requests to the controller.

Start with `lifecycle`. `progress` reads how far backups, a standby and a migration are.
"""
