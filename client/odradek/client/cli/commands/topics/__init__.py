"""The commands for topics and their records, schemas, consumer groups and transactions. Start with `topic`."""
