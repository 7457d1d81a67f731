"""The HTTP listener: health checks and Prometheus metrics.

Start with `server` for the routes, and `families` for the metrics.
"""
