"""`odradek backup restore` into a cluster that still has a topic of the backup, but not all of its contents."""

import json

import pytest
from tests.support.clients.schema_registry import Rest, record
from tests.support.waiting import wait_until

from odradek.client.errors import from_reason
from odradek.client.filling.calls import Calls
from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci


@pytest.fixture
def broker():
    with BrokerThread(grpc=True, settings={"num.partitions": 1}) as broker:
        yield broker


@pytest.fixture
def run(alone, broker, tmp_path):
    """Runs commands, and returns the last stderr. `save` and `restore` use a folder."""
    short = {"save": ["backup", "create", str(tmp_path)], "restore": ["backup", "restore", str(tmp_path)]}

    def run(*lines, code=0):
        for first, *rest in map(str.split, lines):
            done = alone(*short.get(first, [first]), *rest, "-s", broker.grpc_servers)
            assert done.code == code, done.err
        return done.err

    return run


def put(broker, topic, *values, **more):
    with broker.producer() as producer:
        for value in values:
            producer.publish(topic, value, **more)


def trim(broker, topic, offset):
    with broker.admin() as admin:
        admin.delete_records({(topic, 0): offset})


def work(broker, count):
    with broker.queue_consumer("q", credit=count) as worker:
        messages = [worker.receive(20_000) for _ in range(count)]
        for one in messages:
            worker.accept(one)
    return sorted(one.value for one in messages)


def await_ready(broker, count):
    with broker.admin() as admin:
        wait_until(lambda: admin.describe_queue("q").counts.ready == count, 10, f"{count} ready messages")


@pytest.mark.parametrize("first_kept", [3, 100])
def test_a_trimmed_queue_gets_each_lost_message_once(broker, run, first_kept):
    values = [b"%03d" % number for number in range(100)]
    run("queue create q")
    put(broker, "q", values[0])
    work(broker, 1)
    put(broker, "q", *values[1:])
    run("save")
    trim(broker, "q", first_kept)

    assert "--no-groups" in run("restore --topic q --as old", code=1)
    assert "q has lost records" in run("restore --topic q --as old --with-groups")

    assert len(broker.records("old")) == 100
    await_ready(broker, 99)
    assert work(broker, 99) == values[1:]
    await_ready(broker, 0)


def test_a_queue_that_has_lost_only_finished_messages_gets_nothing(broker, run):
    run("queue create q")
    put(broker, "q", b"done")
    work(broker, 1)
    put(broker, "q", b"waits")
    run("save")
    trim(broker, "q", 1)
    run("restore --topic q --as old --with-groups")
    assert work(broker, 1) == [b"waits"]
    await_ready(broker, 0)


def test_a_deleted_queue_comes_back_beside_its_topic(broker, run):
    run("queue create q --topic t")
    put(broker, "t", b"waits")
    run("save", "queue delete q", "restore --topic t --as old")
    assert work(broker, 1) == [b"waits"]


def test_a_queue_that_has_another_topic_by_now_gets_its_messages(broker, run):
    run("queue create q --topic t")
    put(broker, "t", b"waits")
    run("save", "queue delete q", "queue create q --topic other")
    put(broker, "other", b"new")
    assert work(broker, 1) == [b"new"]
    run("restore --topic t --as old")
    await_ready(broker, 1)


def test_a_user_need_not_read_the_dead_letters_that_the_cluster_still_has(broker, run, monkeypatch):
    async def refuse_fetch(calls, topic, index, request):
        if topic == "dlq.q":
            raise from_reason("TOPIC_AUTHORIZATION_FAILED", topic)
        return await send_to_leader(calls, topic, index, request)

    run("queue create q")
    put(broker, "q", b"waits")
    put(broker, "dlq.q", b"letter")
    run("save", "topic delete q")
    send_to_leader = Calls.send_to_leader
    monkeypatch.setattr(Calls, "send_to_leader", refuse_fetch)
    run("restore --topic q")
    assert work(broker, 1) == [b"waits"]


def city(name):
    return {"schema": json.dumps({"type": "enum", "name": "City", "symbols": [name]})}


def delete(rest, subject, *, permanent=True):
    assert isinstance(rest(f"DELETE /subjects/{subject}"), list)
    if permanent:
        assert isinstance(rest(f"DELETE /subjects/{subject}?permanent=true"), list)


@pytest.mark.parametrize("permanent", [False, True])
def test_the_subjects_of_a_topic_come_back_and_others_stay_deleted(broker, run, permanent):
    rest = Rest(broker.schema_registry_url)
    rest("PUT /config/orders-value", {"compatibility": "NONE"})
    ids = [rest.add("orders-value", record(field)) for field in "ab"]
    rest.add("unwanted-value", record("c"))
    broker.create_topic("orders")
    run("save", "topic delete orders")
    for subject in "orders-value", "unwanted-value":
        delete(rest, subject, permanent=permanent)

    assert "restored too: orders-value\n" in run("restore --topic orders --dry-run")
    assert rest("GET /subjects") == []
    run("restore --topic orders")

    broker.restart()
    assert rest("GET /subjects") == ["orders-value"]
    assert rest("GET /subjects/orders-value/versions") == [1, 2]
    assert [rest.add("orders-value", record(field)) for field in "ab"] == ids
    assert rest("GET /config/orders-value") == {"compatibilityLevel": "NONE"}
    assert run("topic delete orders", "restore --topic orders") == ""


def test_records_get_their_schema_and_its_references_beside_newer_ones(broker, run, alone):
    rest = Rest(broker.schema_registry_url)
    rest.add("city", city("ROME"))
    order = {"type": "record", "name": "Order", "fields": [{"name": "city", "type": "City"}]}
    references = [{"name": "City", "subject": "city", "version": 1}]
    schema_id = rest.add("Order", {"schema": json.dumps(order)}, references=references)
    put(broker, broker.create_topic("orders"), b"\0" + schema_id.to_bytes(4) + b"\0")
    run("save", "topic delete orders")
    delete(rest, "Order")
    delete(rest, "city")
    newer = rest.add("city", city("OSLO"))

    assert "restored too: Order, city" in run("restore --topic orders")

    assert "ROME" in alone("consume", "orders", "-e", "--decode", "-s", broker.grpc_servers).out
    assert rest.add("city", city("OSLO")) == newer
    assert rest("GET /subjects/city/versions") == [1]


def test_a_whole_restore_brings_back_all_subjects(broker, run):
    rest = Rest(broker.schema_registry_url)
    rest.add("Order", record())
    broker.create_topic("orders")
    run("save", "topic delete orders")
    delete(rest, "Order")
    run("restore")
    assert rest("GET /subjects") == ["Order"]
