"""Partition logs in Kafka's own files. Start with `segment/segment`, then `log/partition_log` and `disk/flusher`."""
