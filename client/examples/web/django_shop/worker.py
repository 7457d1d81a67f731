from django.db import transaction

from django_shop.models import Invoice
from django_shop.outbox import is_new
from events import OrderPlaced
from odradek.client import json_as
from odradek.client.patterns import RetryPolicy, WorkQueue


def write_invoice(message):
    with transaction.atomic():
        if is_new("invoice", message):
            Invoice.objects.create(order_id=message.value.order_id, amount=message.value.amount)


worker = WorkQueue(
    queue="orders",
    handler=write_invoice,
    value_deserializer=json_as(OrderPlaced),
    retry=RetryPolicy(max_attempts=3_000, first_delay_ms=250, max_delay_ms=30_000),
)
