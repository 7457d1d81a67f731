"""Reads the settings of the source's brokers. Each has its own file, so they may differ from each other too."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from odradek.client.filling.calls import for_each
from odradek.client.filling.node_settings import HIDDEN, differences
from odradek.client.filling.settings import BROKER
from odradek.migrate.kafka.source import ConfigEntry, KafkaSource, SourceRefusalError, TryAgainError, check
from odradek.node.config.noticed import ALLOW_EVERYONE, noticed_values
from odradek.proto.amqp.names import DEFINITIONS_REPORT
from odradek.proto.aws.names import TOPICS_REPORT
from odradek.proto.kafka.config_types import ConfigValue
from odradek.v1.backup_service_pb2 import ClusterSnapshot

_LIMITS: Final = {
    "max.message.bytes": "message.max.bytes",
    "retention.bytes": "log.retention.bytes",
    "retention.ms": "log.retention.ms",
}
"""The topic settings by which records are deleted or refused, each with its broker setting."""


class SourceBrokers:
    """The settings that applications notice, of each broker that has answered during this run."""

    def __init__(self, source: KafkaSource) -> None:
        self._source = source
        self._values: dict[int, dict[str, str]] = {}
        self._refusal = ""
        self.amqp_definition_count: int | None = None
        """The exchanges, bindings and policies of an Odradek, if it tells."""
        self.sns_topic_count = 0

    async def read(self) -> None:
        """Ask the brokers that have not answered yet."""
        try:
            await for_each(self._source.brokers.keys() - self._values.keys(), self._read_one)
        except SourceRefusalError as error:
            self._refusal = str(error)
            self._values = {broker: {} for broker in self._source.brokers}

    async def _read_one(self, broker: int) -> None:
        with suppress(TryAgainError):  # the other brokers' partitions can be copied meanwhile
            self._values[broker] = values_of(await self._entries(broker, None))
            if self._source.is_odradek:
                for one in await self._entries(broker, [DEFINITIONS_REPORT]):
                    self.amqp_definition_count = int(one.value or 0)
                for one in await self._entries(broker, [TOPICS_REPORT]):
                    self.sns_topic_count = int(one.value or 0)

    async def _entries(self, broker: int, names: list[str] | None) -> list[ConfigEntry]:
        (result,) = await self._source.configs(BROKER, [str(broker)], names, broker)
        check(result.error_code, "DescribeConfigs on the cluster")
        return list(result.configs)

    def notes(self, target: ClusterSnapshot) -> list[str]:
        """Return what applications will find otherwise at the target."""
        if self._refusal:
            return [f"the settings of the brokers are not compared: {self._refusal}"]
        return differences(list(self._values.values()), target)

    @property
    def denies_by_default(self) -> bool:
        """Whether a broker with an authorizer is known to refuse what no ACL allows."""
        return any(one.get(ALLOW_EVERYONE) == "false" for one in self._values.values())

    def widest_limits(self) -> dict[str, str]:
        """Return the widest of each limit in which the brokers differ. A topic is described by only one of them."""
        widest = {}
        for topic_setting, broker_setting in _LIMITS.items():
            numbers = self._numbers(broker_setting)
            if len(numbers) > 1:
                is_unlimited = min(numbers) < 0
                widest[topic_setting] = "-1" if is_unlimited else str(max(numbers))
        return widest

    def producer_expiration_ms(self, default_ms: int) -> int:
        return max(self._numbers("producer.id.expiration.ms"), default=default_ms)

    def _numbers(self, name: str) -> set[int]:
        return {int(one[name]) for one in self._values.values() if name in one}


def values_of(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    """Return the values that applications notice, from a broker's DescribeConfigs entries."""
    described = {one.name: one.value for one in entries}

    def value_of(name: str) -> ConfigValue:
        text = described.get(name)
        return int(text) if text and text.removeprefix("-").isdecimal() else text

    values = noticed_values(value_of)
    # Kafka lists a setting of its authorizer only if it is set, and treats it as a secret.
    values.setdefault(ALLOW_EVERYONE, HIDDEN if ALLOW_EVERYONE in described else "false")
    return values
