"""The metrics of a node in this process. tests/compat checks them after real clients and on three nodes."""

import asyncio
import re
import time
from collections import Counter
from dataclasses import replace

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from prometheus_client import parser
from prometheus_client.openmetrics import parser as openmetrics_parser
from tests.support.in_process.group_members import ConsumerMember

from odradek.common.durations import SUM, new_durations
from odradek.common.slices import finish
from odradek.node.api.http.scrapes import Content, Scrapes
from odradek.node.api.metrics import cluster
from odradek.node.api.metrics.text import Page
from odradek.node.groups.records import OffsetCommitRecord
from odradek.node.groups.shard import GroupShard
from odradek.node.metadata.image import PartitionCounts, PartitionImage, TopicImage
from odradek.node.metadata.partition_counts import updated_counts
from odradek.node.runtime.metrics import LoopLag
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.messages.produce import ProduceRequest
from odradek.proto.kafka.record_batch import build_batch
from odradek.proto.kafka.records import Record

OPENMETRICS = "application/openmetrics-text;version=1.0.0"
BOTH = Content.NODE | Content.CLUSTER
TOPICS = "kafka_server_brokertopicmetrics_"
REPLICAS, CONTROLLER = "kafka_server_replicamanager_", "kafka_controller_kafkacontroller_"


def parse(chunks, reader=parser):
    """Values by name, then by the values of the labels, joined by blanks."""
    found = {}
    for family in reader.text_string_to_metric_families(b"".join(chunks).decode()):
        assert family.documentation and family.samples
        for sample in family.samples:
            series = " ".join(sample.labels.values())
            assert series not in found.setdefault(sample.name, {}), f"{sample} is there twice"
            found[sample.name][series] = sample.value
    return found


async def page(server, accept="", content=BOTH):
    return (await Scrapes(server._sources).scrape(accept, content)).chunks


async def scrape(server, content=BOTH):
    return parse(await page(server, "", content))


def values(found, prefix, names, series=""):
    return [found[prefix + name][series] for name in names.split()]


def commit(node, group_id, offsets, topic="t", topic_id=bytes(16)):
    partitions = [OffsetCommitRecord.Partition(partition=index, offset=at) for index, at in offsets.items()]
    topics = [OffsetCommitRecord.Topic(topic=topic, topic_id=topic_id, partitions=partitions)]
    node.coordinators.state_machines()[0].machine(GroupShard).apply(
        OffsetCommitRecord(group_id=group_id, topics=topics)
    )


@pytest.fixture(autouse=True)
async def topic(broker):
    """t has ten records in partitions 0 and 1, and no client has used partition 2."""
    await broker.create_topic("t", 3, {"min.insync.replicas": 2})
    batch = build_batch([Record(offset, 1, None, b"v") for offset in range(10)])
    data = [ProduceRequest.PartitionProduceData(index=index, records=bytearray(batch)) for index in (0, 1)]
    topics = [ProduceRequest.TopicProduceData(name="t", partition_data=data)]
    await broker._running_interceptor().ask(ProduceRequest(acks=-1, timeout_ms=9000, topic_data=topics), 9)


async def test_both_formats_have_the_same_series_with_names_that_linters_accept(server, node):
    commit(node, 'odd"\\\nname', {0: 4})
    plain = await scrape(server)
    strict = parse(await page(server, OPENMETRICS), openmetrics_parser)
    assert {name: set(plain[name]) for name in plain} == {name: set(strict[name]) for name in strict}
    assert plain["kafka_consumergroup_lag"] == strict["kafka_consumergroup_lag"] == {'odd"\\\nname t 0': 6}
    assert not [
        name for name in plain if re.search(r"[^a-z0-9_]|_([mun]?s|[kmg]?b|gauge|counter)(_|$)", name)
    ]
    assert {"process_cpu_seconds_total", "python_info", "odradek_event_loop_lag_seconds_count"} <= set(plain)


def test_a_bucket_counts_the_durations_below_its_bound():
    page, durations = Page(""), new_durations()
    for ns in (1, 2**16 - 1, 2**16, 2**34 - 1, 2**34):
        durations[ns.bit_length()] += 1
    durations[SUM] = 3_100_000
    page.histogram("time", "help").add_durations(durations, ns_per_unit=10**6)
    found = parse(finish(page.chunks()))
    assert [found["time_bucket"][le] for le in ("0.065536", "0.131072", "17179.9", "+Inf")] == [2, 3, 4, 5]
    assert values(found, "time_", "count sum") == [5, 3.1]


async def test_counters_of_the_parts_appear_under_their_names(server, node):
    (listener,) = server._sources.listeners
    listener.accepted, listener.refused, listener.bytes_in, listener.bytes_out = 1, 2, 3, 4
    node.replicas.isr_expands, node.replicas.isr_shrinks = 5, 6
    node.replicas.traffic.of("t").replication_bytes_in = 7
    node.router.durations[ApiKey.FETCH][20] += 8
    found = await scrape(server)
    names = "accepted_connections_total refused_connections_total received_bytes_total sent_bytes_total"
    assert values(found, "odradek_listener_", names, "PLAINTEXT") == [1, 2, 3, 4]
    assert values(found, REPLICAS, "isrexpands_total isrshrinks_total") == [5, 6]
    names = "replicationbytesin_total totalfetchrequests_total messagesin_total"
    assert values(found, TOPICS, names) == [7, 8, 20]
    assert found["kafka_network_requestmetrics_totaltimems_bucket"]["Fetch 1.04858"] == 8
    assert found["kafka_network_requestmetrics_requests_total"]["OffsetForLeaderEpoch"] == 0
    assert "OffsetForLeaderEpoch" not in found["kafka_network_requestmetrics_totaltimems_count"]
    index = node.controller.image.applied_index
    assert values(found, "odradek_raft_", "is_leader leader commit_index applied_index", "0") == [
        1,
        1,
        index,
        index,
    ]
    assert found["odradek_raft_match_index"]["0 1"] == index


async def test_a_full_log_directory_is_online_and_a_failed_one_is_not(server, node):
    (log_dir,) = node.log_dirs.dirs
    for error, obstacle, expected in (
        (None, None, [1, 1]),
        (None, "full", [1, 0]),
        (OSError(), None, [0, 0]),
    ):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(log_dir, "error", error)
            patch.setattr(log_dir, "unwritable_reason", lambda _, obstacle=obstacle: obstacle)
            found = await scrape(server)
        assert values(found, "odradek_log_directory_", "online writable", log_dir.path) == expected
        assert found[REPLICAS + "offlinereplicacount"][""] == (log_dir.log_count if error else 0)
        assert found["kafka_log_logmanager_offlinelogdirectorycount"][""] == bool(error)


async def test_the_node_and_the_cluster_have_no_series_in_common(server, node):
    commit(node, "g", {0: 4})
    of_node, of_cluster = await scrape(server, Content.NODE), await scrape(server, Content.CLUSTER)
    assert not of_node.keys() & of_cluster.keys()
    assert {
        name for name in await scrape(server) if re.match("kafka_(topic|consumergroup|broker)", name)
    } == {name for name in of_cluster if name.startswith("kafka_")}


async def test_replicas_are_counted_by_their_leader_and_the_rest_by_the_active_controller(
    server, node, monkeypatch
):
    places = (
        PartitionImage((2, 1, 3), (1, 3), 1),
        PartitionImage((2, 1, 3), (2,), 2),
        PartitionImage((1, 2, 3), (1,), 1),
        PartitionImage((1, 2, 3, 4), (1,), 1, adding_replicas=(2, 3, 4)),  # its one old replica is enough
        PartitionImage((2, 3), (2,), -1),
        PartitionImage((1,), (1,), 1),  # it takes writes, although min.insync.replicas is 2
    )
    image = node.controller.image
    brokers = {**image.brokers, 2: replace(image.brokers[1], fenced=True)}
    topics = {"t": TopicImage("t", image.topic("t").topic_id, places)}
    counts = finish(updated_counts(PartitionCounts(), Counter(one.layout for one in places)))
    node.controller.machine.image = replace(
        image, brokers=brokers, topics_by_name=topics, partition_counts=counts
    )
    found = await scrape(server)
    monkeypatch.setattr(type(node.controller), "is_active", False)
    follower = await scrape(server, Content.NODE)
    monkeypatch.setattr(node.config, "roles", {"controller"})
    controller = await scrape(server, Content.NODE)
    monkeypatch.undo()
    node.controller.machine.image = image

    assert list(found["kafka_topic_partition_leader"].values()) == [1, 2, 1, 1, -1, 1]
    names = "replicas in_sync_replica leader_is_preferred under_replicated_partition"
    assert values(found, "kafka_topic_partition_", names, "0 t") == [3, 2, 0, 1]
    assert found["kafka_log_size"]["1 t"] > 0 and found["kafka_log_size"] == found["kafka_log_log_size"]
    prefix = "kafka_cluster_partition_"
    assert found[prefix + "replicascount"] == {"0 t": 3, "1 t": 0, "2 t": 3, "3 t": 4, "5 t": 1}
    assert found[prefix + "atminisr"] == {"0 t": 1, "2 t": 0, "3 t": 1, "5 t": 1}
    assert found[prefix + "underminisr"] == {"0 t": 0, "2 t": 1, "3 t": 0, "5 t": 0}
    names = "partitioncount leadercount underreplicatedpartitions underminisrpartitioncount atminisrpartitioncount"
    assert values(found, REPLICAS, names) == values(follower, REPLICAS, names) == [5, 4, 2, 1, 3]
    names = "activebrokercount fencedbrokercount offlinepartitionscount preferredreplicaimbalancecount"
    assert values(found, CONTROLLER, names) == [1, 1, 1, 2]
    assert found["odradek_broker_up"] == {"1": 1, "2": 0}
    assert found["kafka_topic_partitions"] == {"t": 6} and len(found["kafka_broker_info"]) == 2
    assert [each[CONTROLLER + "activecontrollercount"][""] for each in (found, follower)] == [1, 0]
    assert not {"odradek_broker_up", CONTROLLER + "globaltopiccount"} & set(follower)
    assert REPLICAS + "leadercount" not in controller, "Strimzi's dashboard would count it as a broker"


async def test_a_scrape_describes_unused_logs_without_loading_them(broker):
    size = (await scrape(broker._server._http))["kafka_log_log_size"]["0 t"]
    node = broker._server._node
    node.replicas.delete_before(node.replicas.find("t", 0), 3)
    await broker.restart()
    for _ in range(2):
        found = await scrape(broker._server._http)
        assert found["kafka_topic_partition_current_offset"] == {"0 t": 10, "1 t": 10, "2 t": 0}
        assert found["kafka_topic_partition_oldest_offset"] == {"0 t": 3, "1 t": 0, "2 t": 0}
        assert found["kafka_log_log_size"] == {"0 t": size, "1 t": size, "2 t": 0}
    assert not broker._server._node.replicas.opened()


async def test_the_checkpoint_of_a_killed_node_is_not_trusted(broker):
    await broker.restart()
    (log_dir,) = broker._server._node.log_dirs.dirs
    log_dir.last_stop.clean_names.clear()
    log_dir.high_watermarks["t-0"] = 2
    assert (await scrape(broker._server._http))["kafka_topic_partition_current_offset"]["0 t"] == 10


@pytest.mark.parametrize("broker", [{}, {"odradek.http.metrics.partitions": False}], indirect=True)
async def test_lag_is_of_partitions_that_exist_and_never_negative(server, node):
    commit(node, "g", {0: 4, 1: 12, 2: -1, 9: 99})
    commit(node, "g", {0: 1}, topic="elsewhere")
    commit(node, "of a deleted t", {0: 1}, topic_id=b"o" * 16)
    found = await scrape(server)
    assert found["kafka_consumergroup_lag_sum"] == {"g t": 6}
    assert found["kafka_consumergroup_current_offset_sum"] == {"g t": 16}
    assert found["kafka_consumergroup_members"]["g"] == 0
    if node.node_config.http_metrics_partitions:
        assert found["kafka_consumergroup_lag"] == {"g t 0": 6, "g t 1": 0}
    else:
        assert b'partition="' not in b"".join(await page(server))


async def test_a_topic_has_the_offsets_and_lag_of_all_its_partitions_or_of_none(broker, server, node):
    await broker.create_topic("whole", 1)
    commit(node, "g", {0: 4, 1: 4})
    commit(node, "g", {0: 0}, topic="whole")
    node.replicas.find("t", 1).replica.epoch_start_offset = 11  # a new leader that has not caught up
    found = await scrape(server)
    assert found["odradek_cluster_unknown_partitions"] == {"t": 1, "whole": 0}
    assert found["kafka_topic_partition_current_offset"] == {"0 whole": 0}
    assert found["kafka_consumergroup_lag"] == {"g whole 0": 0}
    assert found["kafka_consumergroup_lag_sum"] == {"g whole": 0}
    assert found["kafka_consumergroup_current_offset_sum"] == {"g t": 8, "g whole": 0}


async def test_only_the_present_leaders_are_believed(server, node, monkeypatch):
    commit(node, "g", {0: 4})
    ask_nodes = cluster.ask_nodes

    async def from_another(*arguments):
        return {2: (await ask_nodes(*arguments))[1]}

    monkeypatch.setattr(cluster, "ask_nodes", from_another)
    found = await scrape(server, Content.CLUSTER)
    assert found["odradek_cluster_unknown_partitions"] == {"t": 3}
    assert found["odradek_cluster_unknown_shards"] == {"": node.coordinators.shard_count}
    assert not [name for name in found if "offset" in name or "consumergroup" in name]


async def test_requests_are_counted_by_topic_and_partition(broker, server):
    await broker.create_topic("small", 1, {"max.message.bytes": 200})

    def use():
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        for value in (b"v", b"v", b"v" * 300):
            producer.produce("small", value)
            assert producer.flush(20) == 0
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"})
        consumer.assign([TopicPartition("small", 0, 0)])
        assert len(consumer.consume(2, 20)) == 2
        consumer.close()

    await asyncio.to_thread(use)
    found = await scrape(server)
    names = "totalproducerequests_total failedproducerequests_total failedfetchrequests_total"
    assert values(found, TOPICS, names, "small") == [3, 1, 0]
    assert values(found, TOPICS, names, "t") == [2, 0, 0]
    fetches = found[TOPICS + "totalfetchrequests_total"]
    assert fetches["small"] >= 1 and fetches["t"] == 0


async def test_the_idle_share_falls_while_the_loop_works():
    lag = LoopLag(asyncio.get_running_loop())
    lag.start()
    await asyncio.sleep(0.05)
    idle, until = lag.idle_share(), time.thread_time() + 0.05
    while time.thread_time() < until:
        pass
    assert 0 < lag.idle_share() < idle <= 1
    lag.stop()


async def test_rebalances_are_counted_by_type_and_cause(server, node):
    first, second = (ConsumerMember(node, "g", name, subscribed_topic_names=["t"]) for name in "ab")
    await first.until_it_has(3)
    await second.beat()
    await asyncio.sleep(0.02)
    found = await scrape(server)
    assert found["odradek_group_oldest_rebalance_seconds"]["consumer"] >= 0.015
    assert found["odradek_group_rebalances_total"]["consumer member_joined"] == 1
    await asyncio.gather(first.until_it_has(2), second.until_it_has(1))
    found = await scrape(server)
    assert {series: count for series, count in found["odradek_groups"].items() if count} == {
        "consumer Stable": 1
    }
    ended = found["odradek_group_rebalances_total"]
    assert (ended["consumer member_joined"], ended["streams session_timeout"]) == (2, 0)
    names = (
        "rebalance_seconds_total rebalance_wait_seconds_total rebalance_moves_total oldest_rebalance_seconds"
    )
    took, waited, moved, oldest = values(found, "odradek_group_", names, "consumer")
    assert 0 < waited <= took < 20 and (moved, oldest) == (4, 0)


async def test_scrapers_share_a_scrape_even_if_one_leaves(server):
    scrapes = Scrapes(server._sources)
    leaving, *staying = (
        asyncio.create_task(scrapes.scrape(accept, BOTH)) for accept in ("", "", "", OPENMETRICS)
    )
    await asyncio.sleep(0)
    leaving.cancel()
    first, second, other = await asyncio.gather(*staying)
    assert first is second and other.headers["content-type"] != first.headers["content-type"]
    assert await scrapes.scrape("", BOTH) is not first


@pytest.mark.ci
async def test_the_loop_runs_and_groups_change_during_a_scrape(broker, server, node, monkeypatch):
    monkeypatch.setattr("odradek.common.slices.SLICE_S", 0)
    monkeypatch.setattr("odradek.common.slices._FREE_TURNS", 0)
    await broker.create_topic("many", 600)
    running, turns = asyncio.create_task(scrape(server)), 0
    while not running.done():
        turns += 1
        for group_id, name in (("g", "t"), ("g", f"t{turns}"), (f"g{turns}", "t")):
            commit(node, group_id, {turns: 1}, name)
        await asyncio.sleep(0)
    assert turns > 600 and len(running.result()["kafka_topic_partition_leader"]) == 603
