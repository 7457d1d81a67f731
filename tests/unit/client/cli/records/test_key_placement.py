"""`odradek produce` on topics whose keys another client has placed."""

from zlib import crc32

import pytest
from confluent_kafka import Producer

from odradek.client.cli import exits
from odradek.client.cli.records import key_placement
from odradek.client.errors import AccessDeniedError
from odradek.proto.kafka.partitioner import partition_for
from odradek.testing import BrokerThread

KEYS = [f"customer-{number}" for number in range(20)]


@pytest.fixture(scope="module")
def broker():
    with BrokerThread(grpc=True) as broker:
        yield broker


@pytest.fixture
def server(broker):
    return broker.grpc_servers


def places(odradek, topic, length):
    """Return the key and the partition of the records whose values have this length."""
    rows = map(str.split, odradek("consume", topic, "-e", "-f", "%k %p %S\\n").out.splitlines())
    return sorted((key, int(partition)) for key, partition, size in rows if int(size) == length)


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        ("crc32", {}),
        pytest.param("fnv1a", {"partitioner": "fnv1a"}, marks=pytest.mark.ci),
        pytest.param("murmur2", {"partitioner": "murmur2_random"}, marks=pytest.mark.ci),
    ],
)
def test_the_partitioner_of_librdkafka_is_followed(odradek, broker, tmp_path, name, settings):
    odradek("topic", "create", name, "-p", "6")
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, **settings})
    producer.list_topics(name, timeout=30)
    for key in KEYS:
        producer.produce(name, "x", key)
    assert producer.flush(30) == 0
    (tmp_path / "in").write_text("".join(f"{key}:xx\n" for key in KEYS))
    assert not odradek("produce", name, "-K:", "--partitioner", name, str(tmp_path / "in")).err
    assert places(odradek, name, 2) == places(odradek, name, 1)


@pytest.mark.ci
def test_a_tombstone_goes_to_each_partition_with_the_key_or_warns(odradek, tmp_path, monkeypatch):
    odradek("topic", "create", "spread", "-p", "4")
    by_hash = partition_for(b"k", 4)
    first, second, third = sorted({0, 1, 2, 3} - {by_hash})
    (tmp_path / "in").write_text(f"{first} 1 k x\n{third} 1 kk x\n" + f"{second} 2 k x\n" * 150)
    odradek("produce", "spread", "-f", "%p %T %k %s\\n", str(tmp_path / "in"))
    assert f"partition {first}, {second}," in odradek("produce", "spread", "-k", "k", "--tombstone").err
    assert not odradek("produce", "spread", "-k", "new", "--tombstone").err
    assert places(odradek, "spread", -1) == [("k", first), ("k", second), ("new", partition_for(b"new", 4))]
    monkeypatch.setattr(key_placement, "SEARCH_S", 0)
    late = odradek("produce", "spread", "-k", "k", "--tombstone", "-v")
    assert f"only in partition {by_hash}" in late.err and late.out.startswith(f"spread/{by_hash}@")


@pytest.mark.ci
def test_in_a_large_topic_the_tombstone_finds_the_partition_of_librdkafka(odradek, monkeypatch):
    def slow(connection, topic, key, partitions):
        if len(partitions) > 3:
            raise TimeoutError
        return having(connection, topic, key, partitions)

    having, partition = key_placement._having, crc32(b"bert") % 8
    assert partition != partition_for(b"bert", 8)
    monkeypatch.setattr(key_placement, "_having", slow)
    odradek("topic", "create", "large", "-p", "8")
    odradek("produce", "large", "-k", "bert", "--partitioner", "crc32", "--whole-files", __file__)
    done = odradek("produce", "large", "-k", "bert", "--tombstone")
    assert done.code == exits.OK and "could not search all" in done.err
    assert places(odradek, "large", -1) == [("bert", partition)]
    for _ in range(2):  # the second search meets the first tombstone
        assert odradek("produce", "large", "-k", "elsewhere", "--tombstone").code == exits.PARTLY


def test_a_refused_search_is_only_a_warning(odradek, monkeypatch):
    def refuse(*_):
        raise AccessDeniedError("denied")

    monkeypatch.setattr(key_placement, "_having", refuse)
    odradek("topic", "create", "denied", "-p", "2")
    done = odradek("produce", "denied", "-k", "k", "--tombstone")
    assert done.code == exits.OK and "could not search all" in done.err
