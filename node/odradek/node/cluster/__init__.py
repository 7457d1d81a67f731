"""A broker's membership in the cluster: registration, heartbeats, its lease, the addresses of other brokers, and its
other requests to the controller.

Start with `lifecycle`.
"""
