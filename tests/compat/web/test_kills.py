"""A shop with an outbox takes orders while its node, database, relay and worker are killed."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from pathlib import Path

import psycopg
import pytest
from tests.compat.web.shops import DJANGO, FASTAPI, Framework, GrpcNode, Shop
from tests.support.processes.postgres import Postgres, running_postgres
from tests.support.processes.programs import repeating, wait_for

from odradek.client import Position, TopicPartition
from odradek.client.sync import Admin

CREATED = 201
ROLLED_BACK = 403
CREDIT_LIMIT = 1000
ORDERS = TopicPartition("orders", 0)


class Trial:
    """Places orders, of which each third rolls back, and hurts one part of the shop after the other."""

    def __init__(self, shop: Shop, node: GrpcNode, postgres: Postgres, admin: Admin) -> None:
        self.shop = shop
        self.node = node
        self.postgres = postgres
        self.admin = admin
        self.statuses: list[int] = []

    def place_order(self) -> None:
        number = len(self.statuses)
        amount = CREDIT_LIMIT + number if number % 3 == 2 else number / 100
        self.statuses.append(self.shop.post(f"/orders?amount={amount}"))

    def wait_for(self, is_so: Callable[[], bool], what: str) -> None:
        """Nobody restarts the relay or the worker, so this fails if one of them has ended."""
        wait_for(is_so, what, self.shop.relay, self.shop.worker)

    def see_views_answer(self) -> None:
        first = len(self.statuses) + 1  # one request may have begun earlier
        self.wait_for(lambda: len(self.statuses) >= first + 12, "answers of the view")
        assert set(self.statuses[first:]) == {CREATED, ROLLED_BACK}

    def see_a_new_invoice(self) -> None:
        [(newest,)] = self.shop.sql("SELECT coalesce(max(id), 0) FROM orders")
        self.wait_for(lambda: self.shop.count(f"invoices WHERE order_id > {newest}") > 0, "a new invoice")

    def published(self) -> int:
        return self.admin.list_offsets({ORDERS: Position.latest()})[ORDERS]

    def unfinished(self) -> int:
        counts = self.admin.describe_queue("orders").counts
        return counts.ready + counts.in_progress + counts.backing_off

    def publish_before_the_queue_exists(self) -> None:
        self.shop.relay.start()
        self.wait_for(lambda: self.shop.count("outbox") < self.shop.count("orders") - 3, "published orders")
        self.shop.worker.start()
        self.see_a_new_invoice()

    def kill_the_worker_in_a_handler(self) -> None:
        """The lock holds a handler between noting the event's id and writing the invoice."""
        with psycopg.connect(self.postgres.url) as db:
            db.execute("LOCK TABLE invoices")
            self.wait_for(lambda: self.shop.count("pg_locks WHERE NOT granted") > 0, "a blocked handler")
            self.shop.worker.kill()

    def kill_the_database_for_five_attempts(self) -> None:
        self.wait_for(lambda: self.admin.describe_queue("orders").counts.ready > 0, "a backlog")
        self.postgres.kill()
        self.shop.worker.start()
        self.wait_for(
            lambda: "failed at attempt 5" in self.shop.log_of("worker"), "the default's last attempt"
        )
        self.postgres.start()
        self.see_a_new_invoice()

    def kill_the_database_under_open_connections(self) -> None:
        self.postgres.kill()
        self.postgres.start()
        self.see_a_new_invoice()

    def kill_the_node(self) -> None:
        self.node.kill()
        self.see_views_answer()
        self.wait_for(lambda: "REQUEST_TIMED_OUT" in self.shop.log_of("relay"), "a publish that times out")
        self.node.start()
        self.see_a_new_invoice()

    def kill_the_relay_before_the_acknowledgement(self) -> None:
        os.kill(self.node.pid, signal.SIGSTOP)
        self.see_views_answer()
        self.shop.relay.kill()
        self.node.kill()  # with the requests that it has not read
        self.node.start()

    def kill_the_relay_after_the_acknowledgement(self) -> None:
        """The rule leaves each row as a relay does that dies just before it deletes the row."""
        self.shop.sql("CREATE RULE keep AS ON DELETE TO outbox DO INSTEAD NOTHING")
        self.shop.relay.start()
        self.see_a_new_invoice()
        self.shop.relay.kill()
        self.shop.sql("DROP RULE keep ON outbox")
        self.shop.sql("UPDATE outbox SET due_at = due_at - interval '10 seconds'")  # instead of waiting
        self.shop.relay.start()


@pytest.mark.timeout(600)
@pytest.mark.long
@pytest.mark.parametrize("framework", [DJANGO, FASTAPI], ids=["django", "fastapi"])
def test_each_committed_order_gets_one_invoice(framework: Framework, tmp_path: Path) -> None:
    with (
        running_postgres(tmp_path / "postgres.log") as postgres,
        GrpcNode(tmp_path / "node") as node,
        Shop(tmp_path, framework, postgres, node.grpc_address) as shop,
    ):
        shop.serve(framework.web, framework.listen)
        node.start()
        trial = Trial(shop, node, postgres, shop.enter_context(Admin(node.grpc_address)))
        with repeating(trial.place_order, 0.05):
            trial.publish_before_the_queue_exists()
            trial.kill_the_worker_in_a_handler()
            trial.kill_the_database_for_five_attempts()
            trial.kill_the_database_under_open_connections()
            trial.kill_the_node()
            trial.kill_the_relay_before_the_acknowledgement()
            trial.kill_the_relay_after_the_acknowledgement()
        trial.wait_for(lambda: shop.count("outbox") == 0 and trial.unfinished() == 0, "the end of the work")

        orders = shop.sql("SELECT id, amount FROM orders ORDER BY id")
        assert shop.sql("SELECT order_id, amount FROM invoices ORDER BY order_id") == orders
        assert len(orders) >= trial.statuses.count(CREATED)
        assert shop.count(f"orders WHERE amount > {CREDIT_LIMIT}") == 0
        assert trial.published() > len(orders), "the handler has met no duplicate"
        counts = trial.admin.describe_queue("orders").counts
        assert counts.dead + counts.dead_pending == 0
