from uuid import uuid4

from django.db import connection
from opentelemetry import propagate

from django_shop.models import Handled, Outbox
from odradek.client import json_serializer


def enqueue(topic, event, key=None):
    """Have the relay publish `event` if the current transaction commits."""
    assert connection.in_atomic_block, "call enqueue inside transaction.atomic()"
    headers = {"event-id": str(uuid4())}
    propagate.inject(headers)
    Outbox.objects.create(topic=topic, key=key, value=json_serializer(event), headers=headers)


def is_new(task, message):
    """Note in the current transaction that `task` has handled `message`. Return False for a duplicate."""
    assert connection.in_atomic_block, "call is_new inside transaction.atomic()"
    event_id = message.text_headers.get("event-id", message.message_id)
    _, created = Handled.objects.get_or_create(id=f"{task}:{event_id}")
    return created
