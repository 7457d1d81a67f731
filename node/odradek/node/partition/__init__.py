"""The partition replicas that are open on this broker: their state, high watermark and waiting requests.

Start with `replica`, the state machine of one replica, and `replicas`, which holds them all.
"""
