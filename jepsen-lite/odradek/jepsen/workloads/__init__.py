"""The workloads: generators of operations, and worker processes that run them through real clients."""
