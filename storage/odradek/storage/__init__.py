"""Stores partition logs in Kafka's file formats. Start with `segment/segment`, `log/partition_log`, `disk/flusher`."""
