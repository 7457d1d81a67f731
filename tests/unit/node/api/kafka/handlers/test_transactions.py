"""Transactions on a node in memory. `tests/compat/node/test_transaction_errors.py` has the errors of wrong
requests."""

import asyncio
from contextlib import ExitStack
from copy import copy
from functools import partial

import pytest
from tests.support.clients.raw_producer import V1, V2, RawProducer, over, read_committed
from tests.support.clients.wire import Connection
from tests.unit.node.api.kafka.handlers.responses import error, pick

from odradek.node.api.kafka.handlers import markers, offsets, produce
from odradek.node.metadata.image import EMPTY_IMAGE
from odradek.node.requests import request_order
from odradek.node.requests.context import Stamp
from odradek.node.transactions import shard
from odradek.node.transactions.markers import MarkerSender
from odradek.raft.ports import NotLeaderError

both = pytest.mark.parametrize("versions", [V1, V2], ids=["V1", "V2"])


@pytest.fixture(autouse=True)
async def topic(kafka):
    await kafka.create("t", [1], [1])


async def started(kafka, versions, **more):
    producer = RawProducer(kafka.ask, versions, **more)
    assert await producer.init() == "NONE"
    return producer


async def offset_of(kafka, *, stable):
    topics = [{"name": "t", "partition_indexes": [0]}]
    response = await kafka.ask("OFFSET_FETCH", 7, group_id="g", topics=topics, require_stable=stable)
    (found,) = response.topics[0].partitions
    return error(found) if found.error_code else found.committed_offset


def hold(monkeypatch, owner, name):
    """The coroutine `name` has its result, and returns it when the event is set."""
    original, event = getattr(owner, name), asyncio.Event()

    async def held(*arguments, **options):
        result = await original(*arguments, **options)
        await event.wait()
        return result

    monkeypatch.setattr(owner, name, held)
    return event


@both
async def test_records_and_offsets_appear_with_the_commit_and_never_after_an_abort(kafka, versions):
    producer = await started(kafka, versions)
    for value, ending, state in (
        (1, producer.commit, "CompleteCommit"),
        (2, producer.abort, "CompleteAbort"),
    ):
        before = (await read_committed(kafka.ask))[0], await offset_of(kafka, stable=True)
        for index in (0, 1):
            await producer.send(b"%d" % value, index)
        await producer.send_offsets("g", value)
        assert await read_committed(kafka.ask) == (before[0], True)
        assert await offset_of(kafka, stable=False) == before[1]
        assert await offset_of(kafka, stable=True) == "UNSTABLE_OFFSET_COMMIT"
        assert await ending() == "NONE"
        await producer.reach(state)
        for index in (0, 1):
            assert await read_committed(kafka.ask, index=index) == ([b"1"], False)
        assert await offset_of(kafka, stable=True) == 1


@both
async def test_a_deleted_offset_does_not_return_with_its_transaction(kafka, versions):
    producer = await started(kafka, versions)
    await producer.send_offsets("g", 7)
    await kafka.ask(
        "OFFSET_DELETE", group_id="g", topics=[{"name": "t", "partitions": [{"partition_index": 0}]}]
    )
    assert await offset_of(kafka, stable=True) == -1
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await offset_of(kafka, stable=True) == -1


@pytest.mark.ci
@pytest.mark.parametrize(
    ("versions", "refused"),
    [(V1, RawProducer.add), (V1, lambda producer: producer.add_offsets("g")), (V2, RawProducer.produce)],
    ids=["AddPartitionsToTxn", "AddOffsetsToTxn", "Produce"],
)
async def test_a_request_that_is_refused_while_markers_wait_begins_no_transaction(
    kafka, monkeypatch, versions, refused
):
    monkeypatch.setattr(shard, "PARKED_MS_MAX", 20)
    producer = await started(kafka, versions)
    await producer.send(b"first")
    written = hold(monkeypatch, MarkerSender, "_write")
    await producer.commit()
    assert await refused(producer) in ("CONCURRENT_TRANSACTIONS", "NOT_ENOUGH_REPLICAS")
    written.set()
    await producer.reach("CompleteCommit")


async def test_a_parked_fetch_for_many_bytes_is_woken_by_the_marker(kafka):
    producer = await started(kafka, V2)
    await producer.send(bytes(2_000))
    topics = [{"topic": "t", "partitions": [{"partition_max_bytes": 9_000}]}]
    limits = {"max_wait_ms": 600_000, "min_bytes": 1_000, "max_bytes": 9_000}
    fetching = asyncio.create_task(kafka.ask("FETCH", 12, isolation_level=1, topics=topics, **limits))
    await kafka.until(lambda: len(kafka.node.fetch.watchers))
    await producer.commit()
    assert len((await asyncio.wait_for(fetching, 10)).responses[0].partitions[0].records) > 2_000


@both
async def test_a_late_end_txn_leaves_the_next_transaction_open(kafka, versions):
    """KAFKA-17754."""

    def connection(name):
        return partial(kafka.ask, context={"connection_id": name, "connected_ms": 0})

    producer = await started(kafka, versions)
    late = producer.twin()
    late.ask, late.producer_id, late.epoch = connection("given up"), producer.producer_id, producer.epoch
    producer.ask = connection("new")
    await producer.send(b"first")
    await producer.commit()
    await producer.send(b"second")
    assert await late.commit() == ("CONCURRENT_TRANSACTIONS" if versions is V1 else "PRODUCER_FENCED")
    assert await producer.abort() == "NONE"
    await producer.reach("CompleteAbort")
    assert await read_committed(kafka.ask) == ([b"first"], False)


@pytest.mark.parametrize("waits", ["before its verification", "for its verification"])
async def test_offsets_of_v1_that_were_given_up_join_no_later_transaction(kafka, monkeypatch, waits):
    """Only the marker reaches this node: the coordinator of the transaction is another one."""
    producer, goes_on = await started(kafka, V1), asyncio.Event()
    await producer.add_offsets("g")
    late, verify = copy(producer), offsets.verify
    late.ask = partial(kafka.ask, context={"stamp": Stamp(2, 1, kafka.node.router.order.now_us())})

    async def held(*arguments, **options):
        await goes_on.wait()
        return await verify(*arguments, **options)

    monkeypatch.setattr(offsets, "verify", held)
    monkeypatch.setattr(request_order, "_OF_TRANSACTIONS", ())
    sending = late.commit_offsets("g", 1)
    if waits == "for its verification":
        sending = asyncio.create_task(sending)
    await producer.abort()
    await producer.add_offsets("g")
    goes_on.set()
    assert await sending in ("COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS")
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await offset_of(kafka, stable=True) == -1


async def test_a_batch_that_its_marker_overtakes_opens_no_transaction(kafka, monkeypatch):
    """KAFKA-14402."""
    producer = await started(kafka, V1)
    await producer.add()
    verified = hold(monkeypatch, produce, "verify")
    late = asyncio.create_task(producer.produce())
    await kafka.until(lambda: kafka.node.produce.appending)
    await producer.abort()
    await producer.reach("CompleteAbort")
    verified.set()
    assert await late == "NOT_ENOUGH_REPLICAS"
    assert await producer.produce() == "INVALID_TXN_STATE"
    assert await read_committed(kafka.ask) == ([], False)


async def test_requests_of_a_connection_keep_their_order_behind_a_verification(kafka, monkeypatch):
    producer = await started(kafka, V2)
    verified = hold(monkeypatch, produce, "verify")
    first = asyncio.create_task(producer.produce(b"first"))
    second = asyncio.create_task(kafka.produce(1))
    await kafka.until(lambda: len(kafka.node.produce.appending.get("c1", ())) == 2)
    verified.set()
    await asyncio.gather(first, second)
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await read_committed(kafka.ask) == ([b"first", b"v"], False)


async def test_a_batch_behind_one_that_was_not_verified_is_asked_for_again(kafka, monkeypatch):
    """KAFKA-19880: the partition knows nothing of the producer, and would take any sequence number first."""
    producer = await started(kafka, V1)
    await producer.add()
    with monkeypatch.context() as patch:
        patch.setattr(type(kafka.node.router), "owner", lambda self, request: None)
        assert await producer.produce() == "NOT_ENOUGH_REPLICAS"
    producer._sequences = dict.fromkeys(producer._sequences, 1)
    assert await producer.produce() == "NOT_LEADER_OR_FOLLOWER"


async def test_a_late_marker_leaves_the_next_transaction_open(kafka, monkeypatch):
    producer, sent, original = await started(kafka, V1), [], MarkerSender._write
    monkeypatch.setattr(
        MarkerSender, "_write", lambda *arguments: sent.append(arguments) or original(*arguments)
    )
    for value in (1, 2):
        await producer.send(b"%d" % value)
        await producer.send_offsets("g", value)
        if value == 1:
            await producer.commit()
    for arguments in sent:
        assert not await original(*arguments)
    assert await read_committed(kafka.ask) == ([b"1"], True)
    assert await offset_of(kafka, stable=False) == 1


async def test_a_replaced_coordinator_confirms_no_commit(kafka, monkeypatch):
    """Redpanda 6018. Its state may be that of the previous transaction, while its successor aborts this one."""
    producer = await started(kafka, V1)
    await producer.send()
    await producer.commit()

    async def no_quorum(**_):
        raise NotLeaderError(None)

    monkeypatch.setattr(kafka.node.coordinators.shard(producer.name).log, "read_index", no_quorum)
    assert await producer.commit() == "NOT_COORDINATOR"


async def test_markers_are_sent_until_the_partition_has_a_leader_that_takes_them(kafka, monkeypatch):
    monkeypatch.setattr(shard, "PARKED_MS_MAX", 30)
    producer = await started(kafka, V1)
    await producer.send()
    replica = kafka.node.replicas.get("t", 0).replica
    replica.has_enough_replicas = False
    assert await producer.commit() == "NONE"
    assert await producer.init() == "CONCURRENT_TRANSACTIONS" and await producer.state() == "PrepareCommit"
    replica.has_enough_replicas = True
    await producer.reach("CompleteCommit")
    assert await read_committed(kafka.ask) == ([b"v"], False)


async def test_a_coordinator_that_has_no_image_yet_takes_no_partition_for_deleted(kafka, monkeypatch):
    producer, attempts = await started(kafka, V2), []
    await producer.send(b"kept")
    with monkeypatch.context() as starting:
        starting.setattr(kafka.node.coordinators, "_image", EMPTY_IMAGE)
        starting.setattr(kafka.node.router, "marker_owner", lambda *key: attempts.append(key))
        await producer.commit()
        await kafka.until(lambda: len(attempts) > 1 or (attempts and not kafka.node.markers._tasks))
    await producer.reach("CompleteCommit")
    assert await read_committed(kafka.ask) == ([b"kept"], False)


async def test_a_marker_and_its_repetition_are_confirmed_when_the_isr_has_it(kafka, monkeypatch):
    monkeypatch.setattr(markers, "_NUMBERED_TIMEOUT_S", 60)
    await kafka.register(2)
    await kafka.create("u", [1, 2])
    marker = {"producer_id": 7, "coordinator_epoch": 1, "topics": [{"name": "u", "partition_indexes": [0]}]}
    writes = [
        asyncio.create_task(kafka.ask("WRITE_TXN_MARKERS", markers=[marker], are_numbered=True))
        for _ in range(2)
    ]
    await kafka.until(lambda: (found := kafka.node.replicas.get("u", 0)) and found.log.flushed_offset)
    assert not (await asyncio.wait(writes, timeout=0.05))[0]
    topics = [{"topic": "u", "partitions": [{"fetch_offset": 1}]}]
    await kafka.ask("FETCH", 12, replica_id=2, topics=topics)
    for response in await asyncio.gather(*writes):
        assert error(response.markers[0].topics[0].partitions) == ["NONE"]


@pytest.mark.parametrize("is_reloaded", [False, True])
async def test_a_repeated_marker_does_not_wait_for_later_records(kafka, monkeypatch, is_reloaded):
    """The follower is always further behind than a request waits."""
    monkeypatch.setattr(markers, "_NUMBERED_TIMEOUT_S", 0.01)
    await kafka.register(2)
    await kafka.create("u", [1, 2])
    marker = {"producer_id": 7, "coordinator_epoch": 1, "topics": [{"name": "u", "partition_indexes": [0]}]}
    await kafka.produce(1, topic="u", acks=1)
    for fetched, expected in ((0, "REQUEST_TIMED_OUT"), (1, "REQUEST_TIMED_OUT"), (2, "NONE")):
        topics = [{"topic": "u", "partitions": [{"fetch_offset": fetched}]}]
        await kafka.ask("FETCH", 12, replica_id=2, topics=topics)
        response = await kafka.ask("WRITE_TXN_MARKERS", markers=[marker], are_numbered=True)
        assert error(response.markers[0].topics[0].partitions) == [expected]
        await kafka.produce(1, topic="u", acks=1)
        if is_reloaded:
            state = kafka.node.replicas.get("u", 0).log.producers.state
            state.load_snapshot(state.snapshot())


async def test_a_shard_that_commits_more_slowly_than_a_request_waits_confirms_a_marker(kafka, monkeypatch):
    monkeypatch.setattr(markers, "_NUMBERED_TIMEOUT_S", 0)
    producer = await started(kafka, V2)
    await producer.send_offsets("g", 7)
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await offset_of(kafka, stable=True) == 7


async def test_a_repeated_marker_does_not_wait_for_a_partition_below_its_minimum_isr(kafka):
    await kafka.register(2)
    await kafka.create("u", [1, 2])
    marker = {"producer_id": 7, "coordinator_epoch": 1, "topics": [{"name": "u", "partition_indexes": [0]}]}
    for expected in ("REQUEST_TIMED_OUT", "NOT_ENOUGH_REPLICAS"):
        response = await kafka.ask("WRITE_TXN_MARKERS", markers=[marker], are_numbered=True)
        assert error(response.markers[0].topics[0].partitions) == [expected]
        kafka.node.replicas.get("u", 0).replica.has_enough_replicas = False


async def test_markers_that_wait_for_a_silent_follower_hold_up_no_others(kafka, monkeypatch):
    monkeypatch.setattr("odradek.node.transactions.markers._REQUESTS_PER_NODE_MAX", 1)
    monkeypatch.setattr(markers, "_TIMEOUT_S", 600)
    await kafka.register(2)
    await kafka.create("u", [1, 2])
    stuck, healthy = [await started(kafka, V1, topic="u") for _ in range(20)], await started(kafka, V1)
    await asyncio.gather(*(one.add() for one in stuck), healthy.send())
    requests, write_all = [], markers._write_all
    monkeypatch.setattr(markers, "_write_all", lambda *given: requests.append(given) or write_all(*given))
    await asyncio.gather(*(one.commit() for one in (*stuck, healthy)))
    await healthy.reach("CompleteCommit")
    assert len(requests) < len(stuck) / 2
    assert {await one.state() for one in stuck} == {"PrepareCommit"}


async def test_an_administrator_aborts_in_one_partition_under_kafkas_rules(kafka):
    producer = await started(kafka, V1)
    await producer.send(b"first")
    await producer.commit()
    await producer.send(b"open")

    async def abort(epoch, coordinator_epoch, name="t"):
        marker = {
            "producer_id": producer.producer_id,
            "producer_epoch": epoch,
            "coordinator_epoch": coordinator_epoch,
        }
        topics = [{"name": name, "partition_indexes": [0]}]
        (result,) = (await kafka.ask("WRITE_TXN_MARKERS", markers=[marker | {"topics": topics}])).markers
        assert result.producer_id == producer.producer_id
        return error(result.topics[0].partitions[0])

    assert await abort(-1, 1) == "INVALID_REQUEST"
    assert await abort(0, 1, "missing") == "UNKNOWN_TOPIC_OR_PARTITION"
    assert await abort(0, 0) == "TRANSACTION_COORDINATOR_FENCED"
    assert await abort(0, 1) == "NONE"
    assert await read_committed(kafka.ask) == ([b"first"], False)


async def test_a_leader_verifies_several_transactions_in_one_request(kafka):
    producer = await started(kafka, V1)
    await producer.add(0)
    own = {"transactional_id": producer.name, "producer_id": producer.producer_id, "verify_only": True}
    own["topics"] = [{"name": "t", "partitions": [0, 1]}]
    response = await kafka.ask(
        "ADD_PARTITIONS_TO_TXN", transactions=[own, own | {"transactional_id": "other"}]
    )
    codes = [
        pick(one.topic_results[0].results_by_partition, "partition_error_code")
        for one in response.results_by_transaction
    ]
    assert codes == [[0, 120], [49, 49]] and not response.numbers
    assert await producer.state() == "Ongoing" and pick(producer.described.topics, "topic partitions") == [
        ("t", [0])
    ]


async def test_list_filters(kafka):
    idle, busy = await started(kafka, V2, name="idle"), await started(kafka, V2, name="busy")
    await busy.send()

    async def listed(**filters):
        response = await kafka.ask("LIST_TRANSACTIONS", **filters)
        return (
            error(response)
            if response.error_code
            else sorted(pick(response.transaction_states, "transactional_id"))
        )

    assert await listed() == ["busy", "idle"]
    assert await listed(state_filters=["Ongoing", "Dead"]) == ["busy"]
    assert await listed(producer_id_filters=[idle.producer_id]) == ["idle"]
    assert await listed(state_filters=["Ongoing"], duration_filter=60_000) == []
    assert await listed(transactional_id_pattern="i.*") == ["idle"]
    assert await listed(transactional_id_pattern="(") == "INVALID_REGULAR_EXPRESSION"
    response = await kafka.ask("LIST_TRANSACTIONS", state_filters=["Open"])
    assert response.unknown_state_filters == ["Open"] and not response.transaction_states
    idle.name = "none"
    assert await idle.state() == "TRANSACTIONAL_ID_NOT_FOUND"


async def test_two_phase_commit_is_refused_with_a_reason(kafka, caplog):
    fields = {"transactional_id": "x", "transaction_timeout_ms": 1_000}
    assert (
        error(await kafka.ask("INIT_PRODUCER_ID", enable2_pc=True, **fields))
        == "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"
    )
    assert (
        error(await kafka.ask("INIT_PRODUCER_ID", keep_prepared_txn=True, **fields)) == "UNSUPPORTED_VERSION"
    )
    assert "two-phase commit is not supported" in caplog.text


async def test_internal_topics_are_listed_once_used_and_are_closed(kafka):
    async def listed():
        return pick((await kafka.ask("METADATA", topics=None)).topics, "name is_internal")

    assert await listed() == [("t", False)]
    producer = await started(kafka, V2)
    await producer.send_offsets("g", 1)
    await producer.commit()
    await producer.reach("CompleteCommit")
    assert await listed() == [("__consumer_offsets", True), ("__transaction_state", True), ("t", False)]
    assert await read_committed(kafka.ask, "__transaction_state") == ([], False)
    topics = [{"name": "__transaction_state", "partitions": [{"timestamp": -1}]}]
    (found,) = (await kafka.ask("LIST_OFFSETS", replica_id=-1, topics=topics)).topics[0].partitions
    assert pick(found, "error_code offset") == (0, 0)
    for name in ("__consumer_offsets", "__transaction_state"):
        (configs,) = (
            await kafka.ask("DESCRIBE_CONFIGS", resources=[{"resource_type": 2, "resource_name": name}])
        ).results
        assert ("cleanup.policy", "compact") in pick(configs.configs, "name value")
        commit = await kafka.ask(
            "OFFSET_COMMIT", 9, group_id="g", topics=[{"name": name, "partitions": [{}]}]
        )
        assert error(commit.topics[0].partitions) == ["NONE"]
        assert await producer.produce(topic=name) == "INVALID_TOPIC_EXCEPTION"
        assert await producer.add(topic=name) == "TOPIC_AUTHORIZATION_FAILED"
        assert error((await kafka.ask("DELETE_TOPICS", 5, topic_names=[name])).responses) == [
            "INVALID_TOPIC_EXCEPTION"
        ]
        assert error((await kafka.ask("CREATE_TOPICS", topics=[{"name": name}])).topics) == [
            "TOPIC_ALREADY_EXISTS"
        ]


async def test_a_batch_that_waits_for_its_verification_keeps_its_bytes(kafka, monkeypatch):
    """KAFKA-19012: all connections read into one buffer, and another request must not become this one's records."""
    await kafka.create("u")
    producers = [await started(kafka, V2, topic=name) for name in "tu"]
    verified, sends = hold(monkeypatch, produce, "verify"), []
    host, port = kafka.broker.bootstrap_servers.split(":")
    with ExitStack() as stack:
        for count, producer in enumerate(producers, 1):
            producer.ask = over(stack.enter_context(Connection(host, int(port))))
            sends.append(
                asyncio.create_task(asyncio.to_thread(asyncio.run, producer.produce(producer.topic.encode())))
            )
            await kafka.until(lambda count=count: len(kafka.node.produce.appending) == count)
        verified.set()
        assert await asyncio.gather(*sends) == ["NONE"] * 2
    for producer in producers:
        producer.ask = kafka.ask
        await producer.commit()
        await producer.reach("CompleteCommit")
        assert await read_committed(kafka.ask, producer.topic) == ([producer.topic.encode()], False)
