import os
from uuid import uuid4

import psycopg
from opentelemetry import propagate
from psycopg.types.json import Jsonb

from odradek.client import json_serializer


def transaction():
    """Return a connection whose `with` block commits at its end, or rolls back at an exception."""
    return psycopg.connect(os.environ["DATABASE_URL"])


def enqueue(db, topic, event, key=None):
    """Have the relay publish `event` if the transaction `db` commits."""
    headers = {"event-id": str(uuid4())}
    propagate.inject(headers)
    insert = "INSERT INTO outbox (topic, key, value, headers) VALUES (%s, %s, %s, %s)"
    db.execute(insert, [topic, key, json_serializer(event), Jsonb(headers)])


def is_new(db, task, message):
    """Note in the transaction `db` that `task` has handled `message`. Return False for a duplicate."""
    event_id = message.text_headers.get("event-id", message.message_id)
    insert = "INSERT INTO handled (id) VALUES (%s) ON CONFLICT DO NOTHING"
    return db.execute(insert, [f"{task}:{event_id}"]).rowcount == 1
