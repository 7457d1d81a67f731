import subprocess
import sys

import pytest
from tests.unit.client.patterns.memory_log import MemoryLog, MemoryReader

from odradek.client.patterns import log_access
from odradek.client.patterns.log_access import Cluster, read_to
from odradek.client.records import TopicPartition


class _Silent(MemoryReader):
    """Nothing ever comes."""

    @property
    def assignment(self):
        return frozenset([TopicPartition("t", 0)])

    def position(self, tp):
        return 0

    async def poll(self, max_records=500, timeout_ms=1000):
        return []


async def test_records_that_never_come_are_an_error():
    reader = _Silent(MemoryLog(), {"topics": ["t"]})
    with pytest.raises(TimeoutError, match="no record came for 30 s"):
        async for _ in read_to(reader, {TopicPartition("t", 0): 1}):
            raise AssertionError("there are no records")


@pytest.mark.ci
def test_the_client_does_not_import_the_patterns():
    code = (
        "import sys, odradek.client, odradek.client.patterns as p; "
        "assert not [m for m in sys.modules if m.startswith('odradek.client.patterns.')]; "
        "assert 'grpc' not in sys.modules; "
        "assert all(callable(getattr(p, name)) for name in p.__all__), 'a module took the place of a name'; "
        "assert 'grpc' not in sys.modules, 'grpc'"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    assert log_access.__doc__


def test_serializers_belong_to_the_pattern_and_not_to_its_cluster(deaf):
    with pytest.raises(TypeError, match="value_deserializer"):
        Cluster(deaf, consumer={"value_deserializer": bytes.decode})


async def test_on_revoked_of_a_pattern_does_not_replace_that_of_the_program(deaf):
    told = []
    reader = Cluster(deaf, consumer={"on_revoked": told.append}).reader(topics=["t"], on_revoked=told.append)
    await reader._callbacks["revoked"](())
    assert told == [(), ()]


def test_min_credit_of_the_program_replaces_that_of_a_pattern(deaf):
    assert Cluster(deaf).reader(topics=["t"], min_credit=2)._config.min_credit == 2
    cluster = Cluster(deaf, consumer={"min_credit": 500})
    assert cluster.reader(topics=["t"], min_credit=2)._config.min_credit == 500
