"""Reads and writes the registry's changes in its topic, which the first write creates.

To write, a node reads to the end, decides, produces and reads on. If another change came first, it decides again.
Only that reading tells the outcome, so a Produce may fail, be repeated or arrive late.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from dataclasses import replace
from random import Random
from typing import Any, Final, TypeVar

from odradek.common.slices import Steps, run
from odradek.node.cluster.data_format import DataFormatUpgrade
from odradek.node.controller.default_replicas import safe_replica_count
from odradek.node.controller.features import SCHEMAS_LEVEL
from odradek.node.controller.operations import ControllerError
from odradek.node.gateway.call import CallError, CallPorts, check
from odradek.node.metadata.topic_names import SCHEMAS_CONFIGS
from odradek.node.requests import one_partition
from odradek.node.requests.context import REGISTRY_CLIENT_ID
from odradek.node.requests.router import after
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.state import FORMAT, Change, RegistryState
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.topics import CreateTopicsRequest
from odradek.proto.kafka.record_batch import build_batch, iter_headers, iter_records
from odradek.proto.kafka.records import Record
from odradek.proto.kafka.schema import Buffer, Message
from odradek.proto.schemas import SCHEMAS_TOPIC

TIMEOUT_S: Final = 20.0
_ATTEMPT_MS: Final = 5_000
_PAUSE_S: Final = 0.05
_FETCH_BYTES: Final = 1024 * 1024

T = TypeVar("T")
Decide = Callable[[RegistryState], Awaitable[tuple[Change, T]]]
"""Returns a change, which is empty if there is nothing to do, and the result for the client."""


class SchemaTopic:
    """This node's copy of the registry, which it brings up to date on demand. The methods raise RegistryError."""

    def __init__(self, ports: CallPorts, data_format: DataFormatUpgrade, random: Random) -> None:
        self._ports = ports
        self._data_format = data_format
        self._random = random
        self._context = replace(ports.router.own, client_id=REGISTRY_CLIENT_ID)
        self.state = self._replayed = RegistryState()
        """They differ while the topic is read again from its start."""
        self._source: tuple[bytes, int] | None = None
        self._offset = self._invalid_changes = 0
        self._reading, self._writing = asyncio.Lock(), asyncio.Lock()

    async def read(self) -> RegistryState:
        """Return the state with every change that any node has acknowledged before the call."""
        return await _retried(self._read)

    async def change(self, subject: str, decide: Decide[T]) -> T:
        """Store what `decide` makes of the current state, and return its result."""
        # The first decision may parse for long, or find nothing to do. Neither should hold up other writes.
        change, result = await decide(await self.read())
        token = self._random.randbytes(12).hex()

        async def write() -> T:
            nonlocal result
            while token not in (state := await self._read()).tokens:
                head = {"format": FORMAT, "seen": len(state.tokens), "token": token, "subject": subject}
                head["topic_id"] = state.topic_id
                change, result = await decide(state)
                if not change:
                    break
                if head["topic_id"]:
                    await self._append(json.dumps(head | change).encode())
                else:
                    await self._create()
            return result

        async def write_in_turn() -> T:
            async with self._writing:
                if self.state.invalid_changes != self._invalid_changes:
                    # Let the losers of a race go first, or the partition's leader would win every time.
                    await asyncio.sleep(_PAUSE_S)
                self._invalid_changes = self.state.invalid_changes
                return await write()

        return await _retried(write_in_turn) if change else result

    async def _read(self) -> RegistryState:
        is_current, image = await self._ports.router.catch_up(), self._ports.image()
        if (topic := image.topic(SCHEMAS_TOPIC)) is None:
            if not is_current:
                raise CallError(ErrorCode.NOT_CONTROLLER, "the cluster has no active controller")
            return self.state
        if not image.has_schemas:
            why = (
                "is being restored"
                if image.is_being_restored(topic.name)
                else "is not the registry's: delete it"
            )
            raise RegistryError(Code.STORE_FAILED, f"The topic {topic.name} {why}")
        # Unlike Fetch, ListOffsets waits until a new leader knows the high watermark.
        asked = one_partition.list_offset(topic.name, 0, one_partition.LATEST)
        end = (await self._send(asked)).topics[0].partitions[0]
        check(end.error_code)
        async with self._reading:
            if (source := (topic.topic_id, topic.partitions[0].leader_epoch)) != self._source:
                # After an unclean election by an operator, the log may have other records at the same offsets.
                self._source, self._offset, self._replayed = source, 0, RegistryState()
            while self._offset < end.offset:
                await run(self._replay(await self._fetch()))
            self.state = self._replayed
            self.state.continue_in(topic.topic_id.hex())
        return self.state

    async def _fetch(self) -> Buffer:
        response = await self._send(one_partition.fetch(SCHEMAS_TOPIC, 0, self._offset, _FETCH_BYTES))
        check(response.error_code or response.responses[0].partitions[0].error_code)
        return response.responses[0].partitions[0].records or b""

    def _replay(self, batches: Buffer) -> Steps[None]:
        for position, header in iter_headers(batches):
            for record in iter_records(batches, position):
                self._replayed.apply(json.loads(record.value or b""))
            self._offset = header.last_offset + 1
            yield

    async def _append(self, value: bytes) -> None:
        batch = build_batch([Record(0, self._ports.wall_ms(), None, value)])
        asked = one_partition.produce(SCHEMAS_TOPIC, 0, batch, _ATTEMPT_MS)
        answer = (await self._send(asked)).responses[0].partition_responses[0]
        check(answer.error_code, answer.error_message)

    async def _create(self) -> None:
        try:
            await self._data_format.require_level(SCHEMAS_LEVEL)
        except ControllerError as failure:
            raise CallError(failure.error, str(failure)) from None
        image, asked = self._ports.image(), CreateTopicsRequest(timeout_ms=_ATTEMPT_MS)
        replicas = max(safe_replica_count(image), self._ports.config().default_replication_factor)
        topic = asked.CreatableTopic(name=SCHEMAS_TOPIC, num_partitions=1, replication_factor=replicas)
        topic.configs = [asked.CreatableTopicConfig(name=k, value=v) for k, v in SCHEMAS_CONFIGS.items()]
        asked.topics = [topic]
        (answer,) = (await self._send(asked)).topics
        if answer.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
            check(answer.error_code, answer.error_message)

    async def _send(self, request: Message) -> Any:
        return await self._ports.router.send(self._context, request, after(_ATTEMPT_MS / 1000))


async def _retried(attempt: Callable[[], Awaitable[T]]) -> T:
    why = "it is busy"
    try:
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                try:
                    return await attempt()
                except CallError as failure:
                    why = str(failure)
                    if not failure.error.retriable:
                        raise RegistryError(
                            Code.STORE_FAILED, f"The topic {SCHEMAS_TOPIC} failed: {why}"
                        ) from None
                await asyncio.sleep(_PAUSE_S)
    except TimeoutError:
        raise RegistryError(Code.TIMED_OUT, f"The topic {SCHEMAS_TOPIC} is not available: {why}") from None
