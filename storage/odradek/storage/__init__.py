"""Stores partition logs in Kafka's file formats.

Start with `segment/segment`, `partition/partition_log` and `disk/flusher`.
"""
