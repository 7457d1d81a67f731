"""Defines what a client may ask of a native queue, and the results."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Any, Final, NamedTuple

from odradek.proto.kafka.messages.between_nodes import ShareRecordState
from odradek.proto.queue_configs import RULES

WAITING_STATES: Final = (ShareRecordState.READY, ShareRecordState.DELAYED, ShareRecordState.BACKING_OFF)
"""The states of the messages that a purge removes, unless it names others."""


class StartEdge(Enum):
    """The end of a topic at which a queue begins."""

    EARLIEST = "earliest"
    LATEST = "latest"


class QueueSpec(NamedTuple):
    """A queue to create or complete. None and empty fields leave what exists, or else take the default.

    The fields have no defaults, so mypy names a caller that lacks a new one."""

    name: str
    topic: str
    partition_count: int | None
    replication_factor: int | None
    bindings: Sequence[str]
    options: Mapping[str, Any]
    """The options that the client has given as fields, by the name of their config. 0 or False removes a rule."""
    start: StartEdge | None
    start_offsets: Mapping[int, int]
    configs: Mapping[str, str]
    topic_configs: Mapping[str, str]

    @property
    def configs_of_options(self) -> dict[str, str]:
        """The group configs that `options` sets."""
        return {
            config: str(value).lower() if isinstance(value, bool) else str(value)
            for config, value in self.options.items()
            if config not in self.removed_configs
        }

    @property
    def removed_configs(self) -> list[str]:
        """The group configs of the rules that `options` turns off."""
        return [config for config, value in self.options.items() if config in RULES and not value]


class QueueCreation(NamedTuple):
    """What `creation` has done."""

    topic: str
    dead_letter_topic: str
    added: int | None = None
    """How many earlier messages an existing queue gains by its new bindings, or None if that is not known."""
    is_created: bool = False
    is_topic_added: bool = False
    """Whether an existing queue has begun to read the topic."""
    skipped: int = 0
    """How many offsets the topic has before the queue's start."""
    included: int = 0
    """How many it has from there on."""


class BindingChange(NamedTuple):
    """The patterns to add to a queue's bindings in one topic, and to remove from them."""

    queue: str
    topic: str
    add: Sequence[str]
    remove: Sequence[str]
    replace: bool
    validate_only: bool


class ChangedBindings(NamedTuple):
    """The bindings of a queue in one topic after a change."""

    topic: str
    patterns: list[str]
    added: int | None
    """How many earlier messages the queue gains, or None if that is not known."""
    missing: list[str]
    """The patterns to remove that the queue did not have."""


class RedriveCounts(NamedTuple):
    """What has become of a queue's dead messages in a redrive."""

    redriven: int
    missing: int
    """Those that stay dead, because their topic has lost them."""
    remaining: int
    """Those that the redrive has not reached."""
