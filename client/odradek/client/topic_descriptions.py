"""The values that `Admin` returns for topics and settings, and the conversion that all `descriptions` use.

They are apart from the others because most commands need only these."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from odradek.client.errors import OdradekError

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from odradek.v1 import config_service_pb2 as config_pb
    from odradek.v1 import topic_service_pb2 as topic_pb

ValueT = TypeVar("ValueT")

_PLAIN: Final = (str, int, bytes, float, tuple, dict, type(None), OdradekError)


class Topic(NamedTuple):
    """A topic with its partition count, replication factor and settings."""

    name: str
    topic_id: bytes
    partition_count: int
    #: How many copies of each partition the cluster keeps. If the partitions differ, this is the number for partition
    #: 0.
    replication_factor: int
    #: The settings that were set for this topic. `list_topics` leaves this field empty unless you pass
    #: `include_configs=True`.
    configs: Mapping[str, str]
    #: How many replicas must be in sync for the topic to accept writes with `acks="all"`. The value is 0 unless it
    #: comes from `list_topics(include_configs=True)`, and -1 if you lack permission to read the topic's settings.
    min_in_sync_replicas: int = 0


class Partition(NamedTuple):
    """A partition with its leader and replicas. Each replica is given as the id of its node."""

    topic: str
    partition: int
    #: The id of the node that leads the partition, or -1 if the partition has no leader.
    leader_id: int
    #: A counter that increases when the leader changes.
    leader_epoch: int
    #: All nodes that store the partition, starting with the preferred leader.
    replicas: tuple[int, ...]
    #: The replicas that are up to date with the leader.
    in_sync_replicas: tuple[int, ...]
    #: The replicas that are currently unavailable.
    offline_replicas: tuple[int, ...]
    #: Replicas that are not in sync, but can still become the leader without data loss.
    eligible_leader_replicas: tuple[int, ...]
    #: The nodes that a running reassignment moves the partition to.
    adding_replicas: tuple[int, ...]
    #: The nodes that a running reassignment moves the partition away from.
    removing_replicas: tuple[int, ...]


class ConfigResource(NamedTuple):
    """Selects whose settings `list_configs` and `update_configs` work on, as in `ConfigResource.topic("orders")`."""

    type: str
    name: str

    @classmethod
    def topic(cls, name: str) -> ConfigResource:
        """Select the settings of a topic."""
        return cls("topic", name)

    @classmethod
    def node(cls, node_id: int) -> ConfigResource:
        """Select the settings of one node."""
        return cls("node", str(node_id))

    @classmethod
    def cluster(cls) -> ConfigResource:
        """Select the default settings of all nodes."""
        return cls("node", "")

    @classmethod
    def group(cls, group_id: str) -> ConfigResource:
        """Select the settings of a group or queue."""
        return cls("group", group_id)

    @classmethod
    def loggers(cls, node_id: int) -> ConfigResource:
        """Select the log levels of a node. A change lasts until the node stops."""
        return cls("loggers", str(node_id))

    @classmethod
    def client_metrics(cls, name: str) -> ConfigResource:
        """Select a named set of settings that asks Kafka clients to send their own metrics to the cluster."""
        return cls("client_metrics", name)


class Config(NamedTuple):
    """One setting of a topic, group or node, with its value. `source` says where the value comes from:

    * "topic", "group" or "node": the value was set for this one topic, group or node while the cluster was running.
    * "cluster": the value was set for all nodes while the cluster was running.
    * "static": the node read the value at startup, from its configuration file, environment or command line.
    * "default": nobody has set a value, so the built-in default applies.
    * "logger": the value is the current level of one of the node's loggers.
    * "client_metrics": the value is one of the settings that ask Kafka clients to send their metrics to the cluster."""

    name: str
    #: The current value. It is None if the setting has no value, or is a secret such as a password.
    value: str | None
    #: Where the value comes from, as one of the sources listed above.
    source: str
    read_only: bool
    sensitive: bool
    documentation: str


class ConfigChange(NamedTuple):
    """A change to one setting. The `operation` "set" assigns `value`, and "delete" returns the setting to its default.
    If the setting is a list, "append" adds `value` to the list, and "subtract" removes `value` from it."""

    name: str
    value: str | int = ""
    operation: str = "set"


def value_of(cls: Callable[..., ValueT], message: Message, **given: Any) -> ValueT:
    """Build `cls` from the same-named fields of `message`; `given` overrides fields. Lists become tuples."""
    names: tuple[str, ...] = cls._fields  # type: ignore[attr-defined]
    values = [given[name] if name in given else getattr(message, name) for name in names]
    return cls(*[value if isinstance(value, _PLAIN) else tuple(value) for value in values])


def enum_text(message: Message, name: str) -> str:
    """Return an enum field of a message as lower-case text: GROUP_STATE_STABLE becomes "stable"."""
    enum = message.DESCRIPTOR.fields_by_name[name].enum_type
    assert enum is not None, f"{name} is no enum"
    prefix = enum.values_by_number[0].name.removesuffix("UNSPECIFIED")
    found = enum.values_by_number.get(getattr(message, name))
    return "unknown" if found is None else found.name.removeprefix(prefix).lower()


def topic_of(message: topic_pb.Topic) -> Topic:
    return value_of(Topic, message, configs=dict(message.configs))


def config_of(message: config_pb.Config) -> Config:
    value = message.value if message.HasField("value") else None
    return value_of(Config, message, value=value, source=enum_text(message, "source"))
