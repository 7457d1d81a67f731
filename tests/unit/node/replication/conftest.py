from tests.support.replication_world import cluster  # noqa: F401
