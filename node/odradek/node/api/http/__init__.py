"""The HTTP listener, on uvicorn and Starlette: health checks and Prometheus metrics.

Start with `routes` for the paths, `families` for the metrics of the node, and `cluster` for those of the whole cluster.
`progress` has those of backups, standbys and migrations. `connection` has TLS and the limits.
"""
