"""Wrong requests in a transaction: the error code of each, in both protocols, and that nothing committed is lost.

`ODRADEK_COMPAT_TARGET=kafka` checks the table against Apache Kafka.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.raw_producer import V1, V2, RawProducer, over, read_committed
from tests.support.processes.presets import PROPERTIES, QUICK_ABORTS, create_topic, on_kafka
from tests.support.processes.roles import Isolated
from tests.support.waiting import wait_until

from odradek.proto.kafka.errors import ErrorCode

OK, FENCED, OLD_EPOCH = "NONE", "PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH"
MAPPING, STATE, ABORTABLE = "INVALID_PRODUCER_ID_MAPPING", "INVALID_TXN_STATE", "TRANSACTION_ABORTABLE"


async def nothing(producer):
    await producer.init()


async def is_open(producer):
    await producer.send(b"open")


async def committed(producer):
    await producer.reach("CompleteCommit")


async def aborted(producer):
    await is_open(producer)
    await producer.abort()
    await producer.reach("CompleteAbort")


async def fenced(producer):
    await is_open(producer)
    assert await producer.twin().init() == OK


async def timed_out(producer):
    await producer.init(timeout_ms=300)
    await is_open(producer)
    await producer.reach("CompleteAbort")


def unknown(producer):
    producer.name += "?"
    return producer


def nameless(producer):
    producer.name = ""
    return producer


# What has happened after one committed transaction; the wrong request; its error in V1 and in V2 (None: no such case).
CASES = {
    "timeout above the limit": (nothing, lambda p: p.init(900_001), *["INVALID_TRANSACTION_TIMEOUT"] * 2),
    "timeout of zero": (nothing, lambda p: p.init(0), *["INVALID_TRANSACTION_TIMEOUT"] * 2),
    "init with an empty id": (nothing, lambda p: nameless(p).init(), "INVALID_REQUEST", None),
    "init with a future epoch": (nothing, lambda p: p.init(epoch=3), FENCED, None),
    "init with a future epoch, old client": (nothing, lambda p: p.init(version=3, epoch=3), OLD_EPOCH, None),
    "init with another's id": (nothing, lambda p: p.init(pid=-1), FENCED, None),
    "init again after a lost response": (nothing, lambda p: p.init(epoch=-1), OK, OK),
    "init after fencing": (fenced, lambda p: p.init(), FENCED, FENCED),
    "init after a timeout": (timed_out, lambda p: p.init(), OK, OK),
    "add with an old epoch": (nothing, lambda p: p.add(epoch=-1), FENCED, None),
    "add with a future epoch": (nothing, lambda p: p.add(epoch=1), FENCED, None),
    "add with an old epoch, old client": (nothing, lambda p: p.add(version=1, epoch=-1), OLD_EPOCH, None),
    "add with another's id": (nothing, lambda p: p.add(pid=1), MAPPING, None),
    "add with an unknown transactional id": (nothing, lambda p: unknown(p).add(), MAPPING, None),
    "add of an unknown partition": (nothing, lambda p: p.add(0, 7), "UNKNOWN_TOPIC_OR_PARTITION", None),
    "add beside an unknown partition": (nothing, lambda p: p.add(7, 0), "OPERATION_NOT_ATTEMPTED", None),
    "add after fencing": (fenced, lambda p: p.add(), FENCED, None),
    "add offsets with an old epoch": (nothing, lambda p: p.add_offsets("g", epoch=-1), FENCED, None),
    "add offsets with another's id": (nothing, lambda p: p.add_offsets("g", pid=1), MAPPING, None),
    "produce without add": (nothing, lambda p: p.produce(b"open"), STATE, OK),
    "produce without add, version 11": (nothing, lambda p: p.produce(version=11), ABORTABLE, None),
    "produce to a second partition without add": (is_open, lambda p: p.produce(index=1), STATE, OK),
    "produce late, after the commit": (
        committed,
        lambda p: p.produce(epoch=-(p.versions is V2)),
        STATE,
        OLD_EPOCH,
    ),
    "produce with an old epoch": (nothing, lambda p: p.produce(epoch=-1), OLD_EPOCH, OLD_EPOCH),
    "produce with a future epoch": (is_open, lambda p: p.produce(epoch=1), OLD_EPOCH, OLD_EPOCH),
    "produce with another's id": (is_open, lambda p: p.produce(pid=1), MAPPING, MAPPING),
    "produce after fencing": (fenced, lambda p: p.produce(), OLD_EPOCH, OLD_EPOCH),
    "produce after a timeout": (timed_out, lambda p: p.produce(), OLD_EPOCH, OLD_EPOCH),
    "produce without the transactional id": (
        is_open,
        lambda p: p.produce(named=False),
        *["TRANSACTIONAL_ID_AUTHORIZATION_FAILED"] * 2,
    ),
    "produce outside the open transaction": (
        is_open,
        lambda p: p.produce(plain=True, named=False),
        STATE,
        STATE,
    ),
    "produce to an internal topic": (
        nothing,
        lambda p: p.produce(topic="__transaction_state", plain=True, named=False),
        *["INVALID_TOPIC_EXCEPTION"] * 2,
    ),
    "offsets without add": (nothing, lambda p: p.commit_offsets("g", 1), STATE, OK),
    "offsets with an old epoch": (
        nothing,
        lambda p: p.commit_offsets("g", 1, epoch=-1),
        OLD_EPOCH,
        OLD_EPOCH,
    ),
    "offsets with another's id": (nothing, lambda p: p.commit_offsets("g", 1, pid=1), MAPPING, MAPPING),
    "offsets after fencing": (fenced, lambda p: p.commit_offsets("g", 1), OLD_EPOCH, OLD_EPOCH),
    "offsets of an unknown generation": (
        nothing,
        lambda p: p.commit_offsets("none", 1, member={"generation_id_or_member_epoch": 4, "member_id": "m"}),
        None,
        "ILLEGAL_GENERATION",
    ),
    "commit of nothing": (nothing, lambda p: p.commit(), STATE, STATE),
    "abort of nothing": (nothing, lambda p: p.abort(), STATE, OK),
    "commit again": (committed, lambda p: p.commit(epoch=-(p.versions is V2)), OK, OK),
    "abort after the commit": (committed, lambda p: p.abort(epoch=-(p.versions is V2)), STATE, STATE),
    "commit after the abort": (aborted, lambda p: p.commit(epoch=-(p.versions is V2)), STATE, STATE),
    "late commit of the previous transaction": (is_open, lambda p: p.commit(epoch=-1), None, FENCED),
    "commit with a future epoch": (is_open, lambda p: p.commit(epoch=1), FENCED, FENCED),
    "commit with another's id": (is_open, lambda p: p.commit(pid=1), MAPPING, MAPPING),
    "commit with an unknown transactional id": (is_open, lambda p: unknown(p).commit(), MAPPING, MAPPING),
    "commit after fencing": (fenced, lambda p: p.commit(), FENCED, FENCED),
    "commit after fencing, old client": (fenced, lambda p: p.commit(1), OLD_EPOCH, None),
    # Kafka answers as Odradek does from the release after 4.4.0 on (KAFKA-20785).
    "commit after a timeout": (timed_out, lambda p: p.commit(), FENCED, STATE if on_kafka() else FENCED),
    "abort after a timeout": (timed_out, lambda p: p.abort(), FENCED, OK),
}


@pytest.fixture(scope="module", params=["direct", pytest.param("passed on", marks=pytest.mark.long)])
def server(request, tmp_path_factory):
    if request.param == "direct":
        yield request.getfixturevalue("node")
        return
    with Isolated(tmp_path_factory.mktemp("roles"), 1, 1, PROPERTIES | QUICK_ABORTS) as cluster:
        cluster.start()
        yield cluster.nodes[1]


@pytest.fixture
async def ask(server):
    with server.connect() as connection:
        for kind in (0, 1):  # Apache Kafka creates its internal topics for these
            await over(connection)("FIND_COORDINATOR", 3, key="any", key_type=kind)
        yield over(connection)


@pytest.mark.parametrize(
    ("before", "request_", "versions", "expected"),
    [
        pytest.param(before, request, versions, expected, id=f"{name}-V{number}")
        for name, (before, request, *errors) in CASES.items()
        for number, versions, expected in zip((1, 2), (V1, V2), errors)
        if expected
    ],
)
async def test_a_wrong_request_gets_kafkas_error_and_loses_nothing(
    server, ask, before, request_, versions, expected
):
    producer = RawProducer(ask, versions, create_topic(server, 2), retries=1000)
    successor = producer.twin()
    assert await producer.init() == OK
    await producer.send(b"first")
    assert await producer.commit() == OK
    await before(producer)

    assert await request_(producer) == expected

    assert await successor.init() == OK
    await successor.send(b"last")
    assert await successor.commit() == OK
    await successor.reach("CompleteCommit")
    assert await read_committed(ask, producer.topic) == ([b"first", b"last"], False)


@pytest.mark.parametrize("versions", [V1, V2], ids=["V1", "V2"])
async def test_a_transaction_commits_without_a_partition_that_has_vanished(server, ask, versions):
    producer, gone = RawProducer(ask, versions, create_topic(server), retries=1000), create_topic(server)
    await producer.init()
    await producer.send(b"kept")
    assert versions is V2 or await producer.add(topic=gone) == OK
    assert await producer.produce(topic=gone) == OK
    await ask("DELETE_TOPICS", 5, topic_names=[gone], timeout_ms=9000)
    while gone in [one.name for one in (await ask("METADATA", 9, topics=None)).topics]:
        pass

    assert await producer.produce(topic=gone) == "UNKNOWN_TOPIC_OR_PARTITION"
    assert await producer.commit() == OK

    await producer.reach("CompleteCommit")
    assert await read_committed(ask, producer.topic) == ([b"kept"], False)


@pytest.mark.long
def test_while_the_controller_is_silent_every_request_gets_an_error_that_clients_retry(tmp_path):
    group, name = {"group_id": "g"}, {"transactional_id": "x"}
    topics = [{"name": "t", "partitions": [{}]}]
    added = {"v3_and_below_transactional_id": "x", "v3_and_below_topics": [{"name": "t", "partitions": [0]}]}
    requests = [
        ("INIT_PRODUCER_ID", 4, name | {"transaction_timeout_ms": 60_000}),
        ("ADD_PARTITIONS_TO_TXN", 3, added),
        ("ADD_OFFSETS_TO_TXN", 3, name | group),
        ("TXN_OFFSET_COMMIT", 3, name | group | {"topics": topics}),
        ("END_TXN", 3, name),
        ("END_TXN", 5, name),
        ("DESCRIBE_TRANSACTIONS", 0, {"transactional_ids": ["x", "y"]}),
        ("JOIN_GROUP", 5, group),
        ("HEARTBEAT", 4, group),
        ("LEAVE_GROUP", 2, group),
        ("DESCRIBE_GROUPS", 5, {"groups": ["g", "h"]}),
        ("DELETE_GROUPS", 2, {"groups_names": ["g", "h"]}),
        ("OFFSET_COMMIT", 8, group | {"topics": topics}),
        ("OFFSET_FETCH", 1, group | {"topics": [{"name": "t", "partition_indexes": [0]}]}),
        ("OFFSET_FETCH", 8, {"groups": [group]}),
        ("OFFSET_DELETE", 0, group | {"topics": topics}),
    ]

    def errors_of(request):
        api, version, fields = request
        with cluster.nodes[1].connect(60) as connection:
            response = asyncio.run(over(connection)(api, version, **fields))
        return api, set(errors_in(response)) - {0}

    patient = {"broker.session.timeout.ms": "120000"}  # after a session, the broker sends its clients away
    with Isolated(tmp_path, 1, 1, patient) as cluster, ThreadPoolExecutor(len(requests)) as pool:
        cluster.start()
        fetch = "OFFSET_FETCH", 8, {"groups": [group]}
        wait_until(lambda: not errors_of(fetch)[1], 30, "the broker knowing the coordinators")
        cluster.pause(101)
        expected = [(api, {ErrorCode.COORDINATOR_NOT_AVAILABLE}) for api, *_ in requests]
        assert list(pool.map(errors_of, requests)) == expected


@pytest.mark.long
def test_ten_thousand_open_transactions_take_little_memory_and_all_end(own_node):
    topic = create_topic(own_node)

    def in_parallel(work):
        def serve(producers):
            with own_node.connect(60) as connection:
                for producer in producers:
                    producer.ask = over(connection)
                    with pytest.raises(StopIteration):  # nothing waits but the socket
                        work(producer).send(None)

        with ThreadPoolExecutor(20) as pool:
            list(pool.map(serve, [producers[at::20] for at in range(20)]))

    async def begin(producer):
        assert await producer.init(timeout_ms=600_000) == OK
        await producer.send(producer.name.encode())

    async def end(producer):
        assert await producer.commit(committed=producer.versions is V2) == OK

    async def read():
        with own_node.connect() as connection:
            while (found := await read_committed(over(connection), topic))[1]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        return found[0]

    producers = [RawProducer(None, (V1, V2)[number % 2], topic) for number in range(10_000)]
    before = own_node.resident_bytes()
    in_parallel(begin)
    assert own_node.resident_bytes() - before < 50_000_000
    own_node.kill()
    own_node.start()
    in_parallel(end)
    assert sorted(asyncio.run(read())) == sorted(one.name.encode() for one in producers if one.versions is V2)
