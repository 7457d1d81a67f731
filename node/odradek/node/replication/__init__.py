"""Replicates partitions by Kafka's rules: this folder has the leader's side (ISR, throttles), `follower` the other.

Start with `replication`, which constructs the parts, and `assignments`, which applies the metadata to them.
"""
