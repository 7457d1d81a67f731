"""What docs/use/web-applications.md says of the relay, of traces and of periodic tasks, beyond surviving kills."""

from __future__ import annotations

import re
from collections.abc import Iterator

import psycopg
import pytest
from tests.compat.web.shops import DJANGO, PAGE, RELAY, Shop
from tests.support.processes.postgres import Postgres, running_postgres
from tests.support.processes.programs import wait_for

from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci

INSERT = "INSERT INTO outbox (topic, key, value, headers) VALUES (%s, %s, %s, '{}')"
TRACED_ORDER = """
from django.db import transaction
from opentelemetry.sdk.trace import TracerProvider
from django_shop.outbox import enqueue

with TracerProvider().get_tracer("view").start_as_current_span("request") as span, transaction.atomic():
    enqueue("traced", {})
    print(format(span.get_span_context().trace_id, "032x"))
"""


@pytest.fixture(scope="module")
def broker() -> Iterator[BrokerThread]:
    with BrokerThread(grpc=True, settings={"auto.create.topics.enable": "false"}) as broker:
        yield broker


@pytest.fixture(scope="module")
def postgres(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Postgres]:
    with running_postgres(tmp_path_factory.mktemp("postgres") / "log") as postgres:
        yield postgres


@pytest.fixture(scope="module")
def shop(
    tmp_path_factory: pytest.TempPathFactory, postgres: Postgres, broker: BrokerThread
) -> Iterator[Shop]:
    with Shop(tmp_path_factory.mktemp("shop"), DJANGO, postgres, broker.grpc_servers) as shop:
        shop.relay.start()
        yield shop


def sent(shop: Shop, broker: BrokerThread, topic: str) -> list[bytes]:
    """Wait until the outbox has no row for a topic, and return the topic's values. A slow machine can repeat one."""
    wait_for(lambda: shop.count(f"outbox WHERE topic = '{topic}'") == 0, f"the rows of {topic}", shop.relay)
    return list(dict.fromkeys(record.value for record in broker.records(topic)))


def test_a_row_that_commits_late_is_sent(shop: Shop, broker: BrokerThread, postgres: Postgres) -> None:
    broker.create_topic("late")
    with psycopg.connect(postgres.url) as slow:
        slow.execute(INSERT, ["late", None, b"first"])
        shop.sql(INSERT, "late", None, b"second")
        assert sent(shop, broker, "late") == [b"second"]
    assert sent(shop, broker, "late") == [b"second", b"first"]


def test_unsendable_rows_stay_and_hold_up_only_their_keys(shop: Shop, broker: BrokerThread) -> None:
    broker.create_topic("mixed")
    broker.create_topic("forbidden")
    with broker.faults.fail("LogService/Produce", error="TOPIC_AUTHORIZATION_FAILED", topic="forbidden"):
        shop.sql(INSERT, "forbidden", None, b"denied")
        shop.sql(INSERT, "missing", None, b"early")
        shop.sql(INSERT, "no name!", None, b"wrong")
        shop.sql(INSERT, "mixed", "ann", bytes(2_000_000))
        shop.sql(INSERT, "mixed", "ann", b"behind the large one")
        shop.sql(INSERT, "mixed", "bob", b"fine")
        wait_for(lambda: shop.count("outbox WHERE error IS NOT NULL") == 4, "four errors", shop.relay)
    assert [record.value for record in broker.wait_for_records("mixed", 1)] == [b"fine"]

    broker.create_topic("missing")
    shop.sql("DELETE FROM outbox WHERE length(value) > 1000 OR topic = 'no name!'")
    shop.sql("UPDATE outbox SET due_at = now()")
    assert sent(shop, broker, "mixed") == [b"fine", b"behind the large one"]
    assert sent(shop, broker, "forbidden") == [b"denied"]
    assert sent(shop, broker, "missing") == [b"early"]


def test_two_relays_keep_the_order_of_each_key(shop: Shop, broker: BrokerThread) -> None:
    broker.create_topic("keyed")
    second = shop.program("second", RELAY)
    second.start()
    relays = "pg_stat_activity WHERE query LIKE '%%SKIP LOCKED%%' AND pid != pg_backend_pid()"
    wait_for(lambda: shop.count(relays) == 2, "the second relay", second)
    shop.sql("""
        INSERT INTO outbox (topic, key, value, headers, due_at)
        SELECT 'keyed', mod(n, 10), n::text::bytea, '{}', now() - n * interval '1 ms' FROM generate_series(0, 299) n
    """)
    numbers = [int(value) for value in sent(shop, broker, "keyed")]
    second.stop()
    for key in range(10):
        assert [number for number in numbers if number % 10 == key] == list(range(key, 300, 10))


def test_the_backlog_of_a_key_is_not_read_again_for_each_row(shop: Shop, broker: BrokerThread) -> None:
    """The trigger notes the statement that reserves each row."""
    broker.create_topic("backlog")
    shop.sql("""
        CREATE TABLE claims (statement text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO claims VALUES (current_query()); RETURN NULL; END';
        CREATE TRIGGER note AFTER UPDATE ON outbox FOR EACH ROW WHEN (new.topic = 'backlog') EXECUTE FUNCTION note();
        INSERT INTO outbox (topic, key, value, headers)
            SELECT 'backlog', 'ann', n::text::bytea, '{}' FROM generate_series(0, 19) n
    """)
    assert [int(value) for value in sent(shop, broker, "backlog")] == list(range(20))
    assert shop.count("claims WHERE statement NOT LIKE '%%SKIP LOCKED%%'") > 0


def test_sigterm_lets_a_publish_finish(shop: Shop, broker: BrokerThread) -> None:
    broker.create_topic("last")
    fault = broker.faults.delay("LogService/Produce", seconds=1, times=1)
    shop.sql(INSERT, "last", None, b"in flight")
    wait_for(lambda: fault.fired == 1, "the publish", shop.relay)
    shop.relay.stop()
    assert shop.count("outbox") == 0
    assert len(broker.records("last")) == 1
    shop.relay.start()


def test_a_message_has_the_trace_of_its_request(shop: Shop, broker: BrokerThread) -> None:
    broker.create_topic("traced")
    trace_id = shop.run(f"python -m django shell -v 0 -c '{TRACED_ORDER}'").strip()
    (record,) = broker.wait_for_records("traced", 1)
    assert record.text_headers["traceparent"].split("-")[1] == trace_id


def test_the_line_of_cron_runs_a_task_once_a_day(shop: Shop, broker: BrokerThread) -> None:
    (line,) = re.findall(r"^0 \* \* \* \* (.+)$", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
    on_one_day = f"date() {{ command date -d 2030-01-31 $1; }}; {line}"
    worker = shop.program("nightly", "odradek worker django_shop.nightly:worker")
    worker.start()
    wait_for(lambda: "is running" in shop.log_of("nightly"), "the worker", worker)
    with broker.admin() as admin:
        for old_id in ("removed by the first message", "left by the second"):
            shop.sql("INSERT INTO django_shop_handled VALUES (%s, now() - interval '31 days')", old_id)
            shop.run(on_one_day)
            wait_for(lambda: not any(admin.describe_queue("nightly").counts[:3]), "the task", worker)
    ids = shop.sql("SELECT id FROM django_shop_handled ORDER BY id")
    assert ids == [("left by the second",), ("tidy:2030-01-31",)]
    shop.run("echo without an event-id | odradek produce nightly")
    wait_for(lambda: not shop.count("django_shop_handled WHERE id LIKE 'left%%'"), "the task", worker)
