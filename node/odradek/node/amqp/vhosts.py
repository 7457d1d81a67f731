"""Reads, checks and changes the metadata of virtual hosts, and gives new queues their default type.

Every virtual host exists. It has a row only while it has a description, tags or a default queue type of its own.

Source: `augment_declare_args` in RabbitMQ 4.2.5's rabbit_amqqueue.erl, for the queues that get the default.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.node.amqp.json_forms import FormError, JsonObject, checked_name, described, text_of
from odradek.node.amqp.service import AmqpService
from odradek.node.amqp.vhost_access import VhostAccess
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.image import MetadataImage
from odradek.node.requests.context import RequestContext
from odradek.proto.amqp.tables import Table, field_of, value_of
from odradek.proto.kafka.messages.between_nodes import TopologyChange

CLASSIC: Final = "classic"
QUORUM: Final = "quorum"
QUEUE_TYPE: Final = "x-queue-type"
DEFAULT_TYPE: Final = "default_queue_type"
NO_STREAMS: Final = "Odradek has no streams: declare a topic, and read it with a Kafka client"
_OF_ALIASES: Final = ("x-odradek-topic", "x-odradek-queue")
_TEXT_BYTES_MAX: Final = 2048
"""Of the description and the tags together."""


def vhost_row(image: MetadataImage, name: str) -> AmqpVhostRecord:
    """Return the stored row, or a blank one."""
    return image.amqp_vhosts.get(name) or AmqpVhostRecord(name=name)


def default_queue_type(service: AmqpService, vhost: str) -> str:
    """Return the default that is in effect: the virtual host's own, or else the cluster's."""
    own = vhost_row(service.ports.image(), vhost).default_queue_type
    return own or service.ports.config().amqp_default_queue_type


def with_default_type(service: AmqpService, queue: DeclaredQueueRecord, table: Table) -> Table:
    """Return the arguments of a new queue. They keep its type, so that no later default changes it."""
    if default_queue_type(service, queue.vhost) == CLASSIC:
        return table
    return with_type(QUORUM, queue, table)


def with_type(default_type: str, queue: DeclaredQueueRecord, table: Table) -> Table:
    """Add a type to the arguments of a lasting queue that has none. An alias gets none: its target has the settings."""
    if not queue.is_durable or queue.is_auto_delete:
        return table
    if any(value_of(table.get(name)) is not None for name in (QUEUE_TYPE, *_OF_ALIASES)):
        return table
    return {**table, QUEUE_TYPE: field_of(default_type)}


# -- JSON


def vhost_from_json(name: str, fields: JsonObject) -> AmqpVhostRecord:
    """Read the fields of `metadata_to_json`. Raises FormError."""
    description = fields.get("description")
    if not isinstance(description, str | None):
        raise FormError(f"'description' must be a text in quotes, not {described(description)}")
    queue_type = text_of(fields, DEFAULT_TYPE, "")
    # RabbitMQ and its clients write this for a virtual host that has not chosen.
    if queue_type == "undefined":
        queue_type = ""
    tags = _tags_of(fields.get("tags"))
    row = AmqpVhostRecord(name=name, description=description or "", tags=tags, default_queue_type=queue_type)
    if not row.is_blank:
        check_vhost(row)
    return row


def metadata_to_json(row: AmqpVhostRecord) -> dict[str, Any]:
    fields: dict[str, Any] = {"description": row.description, "tags": list(row.tags)}
    if row.default_queue_type:
        fields[DEFAULT_TYPE] = row.default_queue_type
    return fields


def check_vhost(row: AmqpVhostRecord) -> None:
    """Raise FormError for a row that may not be stored."""
    if not checked_name(row.name, "the name of a virtual host"):
        raise FormError("the name of a virtual host is empty")
    if row.default_queue_type == "stream":
        raise FormError(f"'{DEFAULT_TYPE}' cannot be stream. {NO_STREAMS}")
    if row.default_queue_type not in ("", CLASSIC, QUORUM):
        raise FormError(
            f"'{DEFAULT_TYPE}' must be classic or quorum, not {described(row.default_queue_type)}"
        )
    try:
        row.name.encode()
        size = len(",".join([row.description, *row.tags]).encode())
    except UnicodeEncodeError:
        raise FormError("the name, description and tags of a virtual host must be valid Unicode") from None
    if size > _TEXT_BYTES_MAX:
        raise FormError(f"the description and tags of a virtual host may have {_TEXT_BYTES_MAX} bytes in all")


def _tags_of(value: object) -> list[str]:
    if value is None:
        return []
    tags = value.split(",", _TEXT_BYTES_MAX) if isinstance(value, str) else value
    if not isinstance(tags, list) or len(tags) > _TEXT_BYTES_MAX:
        raise FormError("'tags' must be a short list of texts, or one text with commas")
    stripped = (checked_name(tag, "a tag").strip() for tag in tags)
    return [tag for tag in stripped if tag]


# -- changes


class ClientVhosts:
    """The metadata of all virtual hosts, as one client may see and change it. All methods raise AmqpError."""

    def __init__(self, service: AmqpService, context: RequestContext) -> None:
        self._ports = service.ports
        self._access = VhostAccess(service, context, "metadata")

    async def may_see(self, name: str) -> bool:
        """Whether the client may describe all that is in a virtual host."""
        return await self._access.may_see(name)

    async def check_permission(self, name: str) -> None:
        """Refuse a client that may not change the metadata of a virtual host."""
        await self._access.require_to_change("vhost.set", name)

    async def put(self, row: AmqpVhostRecord) -> None:
        """Replace the metadata. To repeat what it is needs no permission."""
        if row == vhost_row(self._ports.image(), row.name):
            return
        await self.check_permission(row.name)
        stored = AmqpVhostRecord(name=row.name, is_removed=True) if row.is_blank else row
        await self._access.change(
            "vhost.set", TopologyChange.VHOST, stored, {"name": row.name, **metadata_to_json(row)}
        )
