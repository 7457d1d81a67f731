"""Implements Kafka's classic rebalance protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup. Start with `group`,
then `protocol`.
"""
