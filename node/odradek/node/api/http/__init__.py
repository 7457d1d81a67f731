"""The HTTP listener, on uvicorn and Starlette: health checks and Prometheus metrics.

Start with `routes` for the paths, and `families` for the metrics. `connection` has TLS and the limits.
"""
