"""Publishes tasks and revocations as Celery does, for tests on a `Stage`."""

import json
from datetime import UTC, datetime

DAY_S = 86_400
CONTROL = "celery.pidbox"


def send_task(stage, client, queue, task_id, countdown_s=DAY_S, *, exchange="", headers=(), **properties):
    """Return the confirm of a task whose body is its id."""
    eta = datetime.fromtimestamp(stage.now_ms() / 1000 + countdown_s, UTC).isoformat()
    headers = {"task": "remind", "id": task_id, "eta": eta} | dict(headers)
    return client.publish(exchange, queue, task_id.encode(), headers=headers, **properties)


def send_command(client, method, **arguments):
    body = json.dumps({"method": method, "arguments": arguments, "destination": None}).encode()
    return client.publish(CONTROL, "", body, content_type="application/json")


def revoke(client, task_id):
    return send_command(client, "revoke", task_id=task_id, terminate=False, signal="SIGTERM")


def take_ready(client, queue):
    """Return the ids of the tasks that a worker would get now."""
    return [one.body.decode() for one in iter(lambda: client.get(queue, no_ack=True), None)]
