"""The Prometheus metrics and the health checks of a node, which `api/http` serves.

Start with `families` for the metrics of the node, and `cluster` for those of the whole cluster. `progress` has those of
backups, standbys and migrations, and `tiers` those of tiered storage. `sources` has the parts that they read and the
health checks, and `text` the format. With `--processes`, `host` sums the numbers of `api/processes/counts` over a host.
"""
