"""Replicates partitions by Kafka's rules.

This folder has the leader's side (ISR, throttles), and `follower` the other. Start with `replication`, then
`assignments`.
"""
