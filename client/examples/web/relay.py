import asyncio
import logging
import os
import signal
import time

import psycopg
from psycopg.rows import namedtuple_row

from odradek.client import Producer

# Reserves rows for 10 seconds, of each key only the oldest. A row that is still there by then is sent again.
CLAIM = """
WITH due AS (
    SELECT id FROM outbox AS this
    WHERE due_at <= now() AND (
        key IS NULL
        OR id = (SELECT id FROM outbox WHERE topic = this.topic AND key = this.key ORDER BY id LIMIT 1)
    )
    ORDER BY due_at LIMIT 100
    FOR UPDATE SKIP LOCKED
)
UPDATE outbox SET due_at = now() + interval '10 seconds' FROM due WHERE outbox.id = due.id
RETURNING outbox.id, topic, key, value, headers
"""
CLAIM_NEXT_OF_KEY = """
UPDATE outbox SET due_at = now() + interval '10 seconds'
WHERE due_at <= now() AND id = (SELECT id FROM outbox WHERE topic = %s AND key = %s ORDER BY id LIMIT 1)
RETURNING id, topic, key, value, headers
"""

log = logging.getLogger("relay")


async def send(db, producer, row):
    try:
        key = None if row.key is None else row.key.encode()
        await producer.publish(row.topic, row.value, key, headers=row.headers)
    except Exception as error:
        log.warning("row %d stays in the outbox: %s", row.id, error)
        await db.execute("UPDATE outbox SET error = %s WHERE id = %s", [str(error), row.id])
    else:
        await db.execute("DELETE FROM outbox WHERE id = %s", [row.id])


async def send_with_successors(db, producer, row):
    """Stay with the row's key for a while, because each CLAIM has to read past the key's whole backlog."""
    deadline = time.monotonic() + 0.5
    while row is not None:
        await send(db, producer, row)
        if row.key is None or time.monotonic() > deadline:
            return
        claimed = await db.execute(CLAIM_NEXT_OF_KEY, [row.topic, row.key])
        row = await claimed.fetchone()


async def relay(producer, stopping):
    db = await psycopg.AsyncConnection.connect(
        os.environ["DATABASE_URL"], autocommit=True, prepare_threshold=None, row_factory=namedtuple_row
    )
    async with db, asyncio.TaskGroup() as tasks:
        # The outbox is mostly empty, and a plan for an empty table would take minutes for a backlog.
        await db.execute("SET enable_seqscan = off")
        while not stopping.is_set():
            claimed = await db.execute(CLAIM)
            sending = [tasks.create_task(send_with_successors(db, producer, row)) async for row in claimed]
            if not sending:
                await asyncio.sleep(0.2)
            elif producer.buffered_bytes < 10_000_000:
                await asyncio.wait(sending, timeout=0.5)  # slow rows finish in the background
            else:
                await asyncio.wait(sending)  # or large rows would fill the memory during an outage


async def main():
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with Producer(delivery_timeout_ms=5_000) as producer:
        while not stopping.is_set():
            try:
                await relay(producer, stopping)
            except* psycopg.Error as failed:
                log.warning("the database failed, reconnecting: %s", failed.exceptions[0])
                await asyncio.sleep(1)


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    asyncio.run(main())
