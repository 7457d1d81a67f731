from events import OrderPlaced
from fastapi_shop.outbox import is_new, transaction
from odradek.client import json_as
from odradek.client.patterns import RetryPolicy, WorkQueue


def write_invoice(message):
    with transaction() as db:
        if is_new(db, "invoice", message):
            db.execute("INSERT INTO invoices VALUES (%s, %s)", [message.value.order_id, message.value.amount])


worker = WorkQueue(
    queue="orders",
    handler=write_invoice,
    value_deserializer=json_as(OrderPlaced),
    retry=RetryPolicy(max_attempts=3_000, first_delay_ms=250, max_delay_ms=30_000),
)
