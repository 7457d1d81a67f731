from tests.support.in_process.replication_world import cluster  # noqa: F401
