"""Django's connections around a handler. Each test is a program, because Django cannot be unloaded."""

import subprocess
import sys

import pytest
from tests.support.places import ROOT
from tests.support.processes.postgres import running_postgres

PRELUDE = """
import asyncio, sys, threading
import django
from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.db import connection, connections, transaction
from odradek.client.patterns.worker.handlers import HandlerRunner

runner = HandlerRunner()
asyncio.run(runner.call(id, None))  # before Django has settings
settings.configure(DEBUG=True, DATABASES={databases})
django.setup()

def query(alias):
    connections[alias].cursor().execute("select 1")
    return connections[alias].connection, len(connections[alias].queries)

async def query_async(alias):
    return await sync_to_async(query)(alias)

HANDLERS = [query, query_async, lambda alias: query_async(alias)]
"""
ON_SQLITE = """
async def ages():
    for handler in HANDLERS:
        for alias, is_kept in (("default", False), ("kept", True)):
            first, _ = await runner.call(handler, alias)
            second, logged = await runner.call(handler, alias)
            assert (first is second, logged) == (is_kept, 1), (handler, alias)

async def beside_another_call(_):
    first, _ = await query_async("default")
    await runner.call(query_async, "default")
    second, _ = await query_async("default")
    assert first is second

async def beside_a_long_query():
    has_begun = asyncio.Event()
    query_ends = threading.Event()
    async def long_query(_):
        has_begun.set()
        await sync_to_async(query_ends.wait)(10)
        assert query_ends.is_set(), "a call has waited for the query of another"
    async def finishes_first(_):
        calls.append(asyncio.create_task(runner.call(long_query, None)))
        await has_begun.wait()
    calls = []
    await runner.call(finishes_first, None)
    await runner.call(asyncio.sleep, 0)
    query_ends.set()
    await calls[0]

async def in_a_test_case():
    await runner.call(query_async, "default")

asyncio.run(ages())
asyncio.run(runner.call(beside_another_call, None))
asyncio.run(beside_a_long_query())
assert not settings.DATABASES["default"]["CONN_HEALTH_CHECKS"]  # a web server may share the process
with transaction.atomic():
    async_to_sync(in_a_test_case)()
    query("default")
"""
ON_POSTGRES = """
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from django.db import DataError
from odradek.client.patterns import IdempotentHandler, WorkQueue, running
from tests.unit.client.patterns.memory_log import MemoryLog

class Store:
    async def contains(self, key):
        await query_async("default")
    async def add(self, key):
        pass

def end_all_connections():
    with connection.cursor() as cursor:
        others = "pid <> pg_backend_pid() and backend_type = 'client backend'"
        terminate = f"select pg_terminate_backend(pid, %s) from pg_stat_activity where {others}"
        assert cursor.execute(terminate, [0]).fetchall()
        cursor.execute(terminate, [60000])  # waits for each that is left

other_thread = ThreadPoolExecutor(1)

async def query_in_other_thread(alias):
    await asyncio.get_running_loop().run_in_executor(other_thread, query, alias)

def fail_in_a_savepoint(has_failed, goes_on):
    with transaction.atomic():
        with suppress(DataError), transaction.atomic():
            try:
                connection.cursor().execute("select 1 / 0")
            finally:
                has_failed.set()
                goes_on.wait()
        query("default")

async def a_call_begins_during_a_transaction():
    has_failed = threading.Event()
    goes_on = threading.Event()
    work = other_thread.submit(fail_in_a_savepoint, has_failed, goes_on)
    has_failed.wait()
    await runner.call(id, None)
    goes_on.set()
    work.result()

async def overlapping(_):
    for alias in connections:
        await runner.call(query_async, alias)
    await asyncio.to_thread(end_all_connections)
    for alias in connections:
        await runner.call(query_async, alias)

query("pooled")  # as at import time
connections["pooled"].close()
connections["pooled"].pool.wait()

async def main():
    for handler in (*HANDLERS, query_in_other_thread):
        for alias in connections:
            await runner.call(handler, alias)
            await asyncio.to_thread(end_all_connections)
            await runner.call(handler, alias)
    await runner.call(overlapping, None)
    await a_call_begins_during_a_transaction()
    await query_async("default")
    await asyncio.to_thread(end_all_connections)
    log = MemoryLog()
    log.write("jobs", b"job")
    worker = WorkQueue(log, "jobs", "workers", IdempotentHandler(id, Store()))
    async with running(worker):
        await log.until(lambda: log.committed)
    assert (worker.counts.done, worker.counts.retried) == (1, 0)

asyncio.run(main())
"""


def run(program, databases):
    command = [sys.executable, "-c", PRELUDE.format(databases=databases) + program]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert ended.returncode == 0, ended.stderr


@pytest.mark.ci
def test_old_connections_are_closed_unless_somebody_uses_them(tmp_path):
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(tmp_path / "db")}
    run(ON_SQLITE, {"default": database, "kept": {**database, "CONN_MAX_AGE": 600}})


@pytest.mark.ci
def test_no_call_fails_after_postgres_has_ended_its_connection(tmp_path):
    with running_postgres(tmp_path / "postgres.log") as postgres:
        database = {
            "ENGINE": "django.db.backends.postgresql",
            "HOST": "127.0.0.1",
            "PORT": postgres.port,
            "NAME": "postgres",
            "USER": "postgres",
        }
        run(
            ON_POSTGRES,
            {
                "default": {**database, "CONN_MAX_AGE": None},
                "other": {**database, "CONN_MAX_AGE": 600},
                # Trying so many broken connections one by one would exceed the pool's timeout.
                "pooled": {**database, "OPTIONS": {"pool": {"min_size": 8}}},
            },
        )
