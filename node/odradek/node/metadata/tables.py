"""Defines the metadata records of ACLs, SCRAM credentials, delegation tokens, access keys, quotas and controllers.

The image has a table (a map) for each kind. A record replaces the row with its key, or removes it if `is_removed`. The
image holds the records themselves, so they must not be changed. They need level 4 of `odradek.data.version`. Only ACL
records can change a part of a row, because one resource may have thousands of ACLs (`acl_table`).
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from odradek.node.metadata.amqp_policies import AmqpPolicyRecord, definition_of
from odradek.node.metadata.amqp_tables import AmqpBindingRecord, AmqpExchangeRecord, DeclaredQueueRecord
from odradek.node.metadata.amqp_vhosts import AmqpVhostRecord
from odradek.node.metadata.move_tasks import MoveTasksRecord
from odradek.node.metadata.sns_tables import SnsRow, SnsSubscriptionRecord, SnsTopicRecord
from odradek.proto.amqp.tables import read_table, value_of
from odradek.proto.kafka.schema import (
    Message,
    Struct,
    array,
    boolean,
    float64,
    int8,
    int32,
    int64,
    octets,
    string,
    uuid,
)

AclPattern = tuple[int, int, str]
"""An ACL's resource pattern: resource type, pattern type and name, numbered as in Kafka's protocol."""
QuotaEntity = tuple[tuple[str, str | None], ...]
"""Identifies who a quota applies to: pairs of entity type and name, sorted by type. None is the type's default."""


class AclAction(IntEnum):
    """Whether an ACL record replaces, adds or removes ACLs. The last two need level 6 of `odradek.data.version`."""

    REPLACE = 0
    ADD = 1
    REMOVE = 2


class AclsRecord(Message, versions="0", flexible="0+"):
    """Adds, removes or replaces ACLs of one resource pattern."""

    class Entry(Struct):
        principal: str = string("0+")
        host: str = string("0+")
        operation: int = int8("0+")
        permission_type: int = int8("0+")

    resource_type: int = int8("0+")
    pattern_type: int = int8("0+")
    name: str = string("0+")
    entries: list[Entry] = array("Entry", "0+")
    action: int = int8("0+", tag=0)

    @property
    def key(self) -> AclPattern:
        return self.resource_type, self.pattern_type, self.name


class ScramRecord(Message, versions="0", flexible="0+"):
    """The SCRAM credentials of one user (RFC 5802), one for each mechanism."""

    class Credential(Struct):
        mechanism: int = int8("0+")
        iterations: int = int32("0+")
        salt: bytes = octets("0+")
        stored_key: bytes = octets("0+")
        server_key: bytes = octets("0+")

    user: str = string("0+")
    credentials: list[Credential] = array("Credential", "0+")

    @property
    def key(self) -> str:
        return self.user

    @property
    def is_removed(self) -> bool:
        return not self.credentials


NO_SCRAM_USER: Final = ScramRecord(user="")
"""A record that deletes no real user. A snapshot has it to preserve the fact that the cluster once had SCRAM users."""


class TokenRecord(Message, versions="0", flexible="0+"):
    """A delegation token. Its HMAC is not stored: nodes compute it from `delegation.token.secret.key`."""

    token_id: str = string("0+")
    owner: str = string("0+")
    requester: str = string("0+")
    renewers: list[str] = array(string, "0+")
    issue_ms: int = int64("0+")
    expiry_ms: int = int64("0+")
    max_ms: int = int64("0+")
    is_removed: bool = boolean("0+")

    @property
    def key(self) -> str:
        return self.token_id


class AccessKeyRecord(Message, versions="0", flexible="0+"):
    """An access key of a SCRAM user, without its secret (`security/authentication/access_keys`)."""

    key_id: str = string("0+")
    user: str = string("0+")
    create_ms: int = int64("0+")
    is_removed: bool = boolean("0+")

    @property
    def key(self) -> str:
        return self.key_id


class QuotaRecord(Message, versions="0", flexible="0+"):
    """Sets all client quotas of one entity, such as a user or a client id."""

    class Part(Struct):
        entity_type: str = string("0+")
        name: str | None = string("0+", nullable="0+", default=None)

    class Limit(Struct):
        name: str = string("0+")
        value: float = float64("0+")

    entity: list[Part] = array("Part", "0+")
    limits: list[Limit] = array("Limit", "0+")

    @property
    def key(self) -> QuotaEntity:
        return tuple((part.entity_type, part.name) for part in self.entity)

    @property
    def is_removed(self) -> bool:
        return not self.limits


class ControllerRecord(Message, versions="0", flexible="0+"):
    """Registers the addresses at which other nodes reach the controller listeners of a node."""

    class Listener(Struct):
        name: str = string("0+")
        host: str = string("0+")
        port: int = int32("0+")

    node_id: int = int32("0+")
    directory_id: bytes = uuid("0+")
    listeners: list[Listener] = array("Listener", "0+")
    is_removed: bool = boolean("0+")

    @property
    def key(self) -> int:
        return self.node_id

    @property
    def addresses(self) -> dict[str, tuple[str, int]]:
        return {one.name: (one.host, one.port) for one in self.listeners}


AmqpRow = DeclaredQueueRecord | AmqpExchangeRecord | AmqpBindingRecord | AmqpPolicyRecord | AmqpVhostRecord
TopologyRow = AmqpRow | SnsRow | MoveTasksRecord
"""A row that a `TopologyChange` carries."""
Row = ScramRecord | TokenRecord | AccessKeyRecord | QuotaRecord | ControllerRecord | TopologyRow

TABLES: Final[dict[type[Row], str]] = {
    ScramRecord: "scram",
    TokenRecord: "tokens",
    AccessKeyRecord: "access_keys",
    QuotaRecord: "quotas",
    ControllerRecord: "controllers",
    DeclaredQueueRecord: "declared_queues",
    AmqpExchangeRecord: "amqp_exchanges",
    AmqpBindingRecord: "amqp_bindings",
    AmqpPolicyRecord: "amqp_policies",
    AmqpVhostRecord: "amqp_vhosts",
    SnsTopicRecord: "sns_topics",
    SnsSubscriptionRecord: "sns_subscriptions",
    MoveTasksRecord: "move_tasks",
}
"""Maps each record class to the attribute of `MetadataImage` that holds its rows."""


def is_route(row: object) -> bool:
    """Whether a row leads AMQP's messages on: by a binding, an alternate exchange or a dead-letter exchange."""
    if isinstance(row, DeclaredQueueRecord):
        return row.has_dead_letters
    if isinstance(row, AmqpExchangeRecord):
        return bool(value_of(read_table(row.arguments).get("alternate-exchange")))
    if isinstance(row, AmqpPolicyRecord) and not row.is_removed:
        return not definition_of(row).keys().isdisjoint({"alternate-exchange", "dead-letter-exchange"})
    return isinstance(row, AmqpBindingRecord) and not row.is_removed
