"""The commands for queues: `queue`, `definitions`, and `worker`, which runs the code that processes messages."""
