"""Creates the topics that clients name, if `auto.create.topics.enable` says so, and those of streams groups.

The request that names a topic does not wait. It gets UNKNOWN_TOPIC_OR_PARTITION, as in Kafka 4, and the client retries.
The controller is asked in the client's name, so the client's permissions and quotas apply.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import NodeConfig
from odradek.node.controller.operations import TIMEOUT_MS
from odradek.node.metadata.topic_names import INTERNAL_TOPIC_IDS
from odradek.node.requests.context import RequestContext
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.proto.schemas import SCHEMAS_TOPIC

AT_ONCE_MAX: Final = 1000
_FAILURE_KEPT_S: Final = 10.0
"""An internal topic that could not be created is not tried again for this long."""
INTERNAL_TOPICS: Final = frozenset((*INTERNAL_TOPIC_IDS, "__share_group_state", SCHEMAS_TOPIC))
"""Naming these topics never creates them. Their state is in the coordinator shards, or is the schema registry's."""
_HARMLESS: Final = (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS)
_EXPECTED: Final = (*_HARMLESS, ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.THROTTLING_QUOTA_EXCEEDED)

_Topic = CreateTopicsRequest.CreatableTopic

log = logging.getLogger(__name__)


class AutoTopicCreation:
    """Sends CreateTopics in the background for unknown topics that clients name, once per name at a time."""

    def __init__(self, router: Router, config: Callable[[], NodeConfig]) -> None:
        self._router = router
        self._config = config
        self._creating: dict[str, asyncio.Task[None]] = {}
        self._failures: dict[str, str] = {}
        self._refusals = RateLimitedLog(log)

    def is_creating(self, name: str) -> bool:
        return name in self._creating

    def create(self, context: RequestContext, names: Iterable[str]) -> None:
        if not self._config().auto_create_topics_enable:
            return
        # As in Kafka, the broker's own settings take precedence over the controller's.
        config = self._config()
        partitions = config.num_partitions if config.is_set("num.partitions") else -1
        replicas = config.default_replication_factor if config.is_set("default.replication.factor") else -1
        new = (name for name in names if name not in INTERNAL_TOPICS)
        self._start(
            context,
            (_Topic(name=name, num_partitions=partitions, replication_factor=replicas) for name in new),
        )

    def create_internal(self, context: RequestContext, topics: Sequence[_Topic]) -> list[str]:
        """Create the internal topics of a streams group. Returns those that failed recently, with the reasons."""
        failures = [
            f"{one.name} ({self._failures[one.name]})" for one in topics if one.name in self._failures
        ]
        self._start(context, (one for one in topics if one.name not in self._failures), are_internal=True)
        return failures

    def _start(
        self, context: RequestContext, topics: Iterable[_Topic], *, are_internal: bool = False
    ) -> None:
        new = (one for one in topics if one.name not in self._creating)
        if fresh := {one.name: one for one in islice(new, AT_ONCE_MAX - len(self._creating))}:
            task = asyncio.create_task(self._create(context, list(fresh.values()), are_internal))
            self._creating |= dict.fromkeys(fresh, task)

    async def _create(self, context: RequestContext, topics: list[_Topic], are_internal: bool) -> None:
        names = [one.name for one in topics]
        request = CreateTopicsRequest(topics=topics, timeout_ms=TIMEOUT_MS)
        context = replace(context, liveness=None)  # the client may disconnect meanwhile
        try:
            response = await self._router.attempt(context, request, after(TIMEOUT_MS / 1000))
            for result in response.topics:
                if are_internal and result.error_code not in _HARMLESS:
                    self._failures[result.name] = (result.error_message or ErrorCode(result.error_code).name)[
                        :500
                    ]
                    asyncio.get_running_loop().call_later(
                        _FAILURE_KEPT_S, self._failures.pop, result.name, None
                    )
                elif result.error_code == ErrorCode.INVALID_TOPIC_EXCEPTION:
                    self._refusals.warn(
                        "name", "topic %s is not created: %s", result.name, result.error_message
                    )
                elif result.error_code not in _EXPECTED:
                    text = (
                        "topic %s could not be created with default.replication.factor and num.partitions: %s"
                    )
                    self._refusals.warn(str(result.error_code), text, result.name, result.error_message)
        except NoAnswerError as error:
            self._refusals.warn("", "topic %s could not be created automatically: %s", names[0], error)
        finally:
            for name in names:
                del self._creating[name]
