"""The internal wire formats: Kafka's protocol and record batches (`kafka/`), and Raft's protobuf messages (`v1/`)."""
