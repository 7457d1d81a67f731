"""Kafka's wire protocol and record batches. Start with `schema` and `codec` for messages, `record_batch` for
records."""
