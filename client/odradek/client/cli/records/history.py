"""Refuses records whose timestamps are beyond their topic's retention, because its next check would delete them."""

from __future__ import annotations

import argparse
import time
from math import inf
from typing import Final, NamedTuple

from odradek.client.cli import exits
from odradek.client.cli.arguments import retention
from odradek.client.cli.arguments.times import format_time_ms
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.records.columns import InputColumns, indexes_by
from odradek.client.errors import AccessDeniedError, UnknownTopicError
from odradek.client.text.quantities import format_duration_ms

_DEFAULT_RETENTION_MS: Final = 7 * 86_400_000


class _AgeLimit(NamedTuple):
    """The greatest age of a record that a topic keeps, and how to lift that limit."""

    age_ms: float
    advice: str


class HistoryChecker:
    """Compares the timestamps that the input or -T gives with the retention of the records' topics."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._limits: dict[str, _AgeLimit] = {}
        self._started_s = time.time()

    async def may_refuse(self) -> bool:
        """Return whether any timestamp in the input can be too old."""
        if self._options.timestamp is not None:
            return False
        return self._options.topic == "-" or (await self._limit(self._options.topic)).age_ms < inf

    async def check(self, records: InputColumns) -> None:
        """Raise CommandError if retention would delete one of the records."""
        options = self._options
        # Files are checked twice, and what has passed before the first write must not fail later.
        now_ms = 1000 * (self._started_s if options.files else time.time())
        count = len(records.values)
        times_ms = records.timestamps_ms if options.timestamp is None else [options.timestamp] * count
        topics = records.topics if options.topic == "-" else [options.topic] * count
        for time_ms, topic in indexes_by(times_ms, topics):
            if time_ms is None or time_ms < 0 or not topic:
                continue
            age_ms, advice = self._limits.get(topic) or await self._limit(topic)
            if now_ms - time_ms > age_ms:
                raise exits.CommandError(
                    f"a record of {format_time_ms(time_ms)} is older than {format_duration_ms(int(age_ms))}, so the"
                    f" retention of topic {topic} would delete it: {advice}, or leave out the old records or their"
                    " timestamps"
                )

    async def _limit(self, topic: str) -> _AgeLimit:
        if topic not in self._limits:
            try:
                self._limits[topic] = await self._look_up(topic)
            except AccessDeniedError:
                advice = (
                    "that is the default, and this user needs DescribeConfigs to see the real one. Get that"
                )
                self._limits[topic] = _AgeLimit(_DEFAULT_RETENTION_MS, advice)
        return self._limits[topic]

    async def _look_up(self, topic: str) -> _AgeLimit:
        async with open_admin(self._options) as admin:
            try:
                settings = await retention.of_topic(admin, topic)
                advice = f"first run `odradek config set topic:{topic} retention.ms=-1`"
            except UnknownTopicError:
                settings = await retention.of_node(admin)
                advice = f"first run `odradek topic create {topic} -c retention.ms=-1`"
        is_aged_by_arrival = settings["message.timestamp.type"] == "LogAppendTime" or retention.is_on(
            settings, "odradek.queue.enable"
        )
        return _AgeLimit(inf if is_aged_by_arrival else retention.limit(settings, "retention.ms"), advice)
