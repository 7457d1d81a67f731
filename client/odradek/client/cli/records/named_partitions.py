"""Checks the topic and the partitions to which `odradek produce` writes, because a producer waits for missing ones."""

from __future__ import annotations

import argparse
from contextlib import suppress

from odradek.client.cli import exits
from odradek.client.cli.arguments.resolving import partitions_of
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import complain
from odradek.client.errors import AccessDeniedError, InvalidRequestError, TopicExistsError, UnknownTopicError
from odradek.client.text.wording import counted
from odradek.client.topic_descriptions import ConfigResource, Topic


async def check_topic(options: argparse.Namespace, topic: str, partition: int | None) -> Topic | None:
    """Check that the topic and partition exist or will be auto-created, and return the topic if it exists.
    Raises CommandError otherwise, because the producer would keep waiting for them."""
    setting = "auto.create.topics.enable"
    async with open_admin(options) as admin:
        try:
            await partitions_of(admin, topic, [] if partition is None else [partition])
            return await admin.get_topic(topic)
        except UnknownTopicError:
            values = []
            with suppress(AccessDeniedError):  # a producer may lack permission to read broker configs
                resource = ConfigResource.node((await admin.get_cluster()).answered_by)
                values = [config.value async for config in admin.list_configs(resource, [setting])]
            if "false" in values:
                raise exits.CommandError(
                    f"there is no topic {topic!r}, and the cluster does not create topics automatically"
                    f" ({setting}=false): `odradek topic create {topic}`",
                    exits.NOT_FOUND,
                ) from None
            return None


class PartitionChecker:
    """Finds the partition for each record whose input names one.

    A topic that is created for lines of JSON gets the partitions that they name, so that a copy keeps them."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._counts: dict[str, int] = {}
        self._created: set[str] = set()
        self._moved: set[str] = set()

    async def destination(self, named_topic: str | None, partition: int | None) -> tuple[str, int | None]:
        """Return the topic and partition for records whose input names these. A partition that does not exist raises
        CommandError if it came from %p. If it came from a JSON line, the records are partitioned by their keys."""
        options = self._options
        is_json = options.format == "json"
        # Every JSON line has these fields, so the command's own arguments override them.
        topic = named_topic if options.topic == "-" else options.topic
        if not topic:
            raise exits.usage(
                "TOPIC is -, but the input does not name a topic: use %t or json in -f, or name a topic"
            )
        if partition is None or options.partition is not None or options.partitioner is not None:
            return topic, options.partition
        if topic not in self._counts:
            self._counts[topic] = await self._partition_count(topic, named_topic if is_json else None)
        if partition >= self._counts[topic] and is_json and topic in self._created - self._moved:
            await self._grow(topic, partition + 1)
        if partition < self._counts[topic]:
            return topic, partition
        missing = f"topic {topic} has no partition {partition}"
        if not is_json:
            raise exits.CommandError(f"{missing}: it has 0 to {self._counts[topic] - 1}", exits.NOT_FOUND)
        if topic not in self._moved:
            self._moved.add(topic)
            complain(
                f"{missing}: the keys of its records choose other partitions. To keep the partitions, write to a"
                " topic that has as many as the original"
            )
        return topic, None

    def tell_of_created(self) -> None:
        """Say what a topic that was created for a dump lacks."""
        for topic in sorted(self._created) if self._options.format == "json" else ():
            complain(
                f"topic {topic} was created with {counted(self._counts[topic], 'partition')} and the default settings."
                " A dump has no settings, such as cleanup.policy and retention.ms, and no empty partitions: create the"
                " topic first, or use `odradek backup`"
            )

    async def _partition_count(self, topic: str, original: str | None) -> int:
        """Return the partition count of a topic. If a write would create it, create it with that of `original`."""
        await check_topic(self._options, topic, None)
        async with open_admin(self._options) as admin:
            with suppress(UnknownTopicError):
                return (await admin.get_topic(topic)).partition_count
            count = None
            with suppress(
                UnknownTopicError, AccessDeniedError, InvalidRequestError
            ):  # as for another cluster's dump
                count = (await admin.get_topic(original)).partition_count if original else None
            with suppress(TopicExistsError):
                count = (await admin.create_topic(topic, partition_count=count)).partition_count
                self._created.add(topic)
                return count
            # Another client created the topic first.
            return (await admin.get_topic(topic)).partition_count

    async def _grow(self, topic: str, count: int) -> None:
        async with open_admin(self._options) as admin:
            # A producer may be allowed to create a topic but not to change it, and a compacted topic cannot grow.
            with suppress(AccessDeniedError, InvalidRequestError):
                await admin.create_partitions(topic, count)
                self._counts[topic] = count
