"""Changes the schema registry of a `Stage`."""

from itertools import count
from uuid import UUID

from odradek.node.schemas.state import SchemaContent

_numbers = count(1)


def change(stage, subject, stored, node=None):
    """Write a change to the registry. No schema is parsed, because that takes a process and real time."""
    node = node or stage.node

    async def decide(state):
        return stored, None

    task = node.machine.loop.create_task(node.broker._node.schemas.topic.change(subject, decide))
    stage.until(task.done)
    task.result()


def register(stage, subject, node=None):
    """Return a value with the id of a new schema. The id is also the number of its version, and its GUID."""
    number = next(_numbers)
    schema = SchemaContent("AVRO", f'"schema {number}"', (), "")._asdict()
    stored = {"version": number, "id": number, "schema": schema, "guid": str(UUID(int=number))}
    change(stage, subject, stored, node)
    return number.to_bytes(5) + b"content"
