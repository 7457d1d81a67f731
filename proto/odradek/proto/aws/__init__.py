"""What nodes and tools share of SQS and SNS: `names`, the `headers` of records, and a policy's `restrictions`."""
