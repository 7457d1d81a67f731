"""The last hour of a cluster's throughput, produce latency and lag, which nodes keep in memory for the console.

Start with `recorder`, which asks the nodes for their counters. `rates` makes a sample of them, and `lag` measures the
lag.
"""
