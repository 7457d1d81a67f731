"""Reads and writes the registry's changes in its topic, which the first write creates.

To write, a node reads to the end, decides, produces and reads on. If another change came first, it decides again.
Only that reading tells the outcome, so a Produce may fail, be repeated or arrive late.

Between requests a node follows the topic with a Fetch that waits at the leader, so its memory outlasts an outage.
Applications can therefore start while the topic has no leader. A refusal never comes from memory, because clients do
not retry a 404.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from random import Random
from typing import Final, NamedTuple, TypeVar

from odradek.common.slices import Steps, run
from odradek.node.calls.call import CallError, CallPorts, check
from odradek.node.controller.topics.default_replicas import safe_replica_count
from odradek.node.metadata.image import NO_LEADER, MetadataImage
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
from odradek.proto.kafka.schema import Buffer, Request, ResponseT
from odradek.proto.kafka.timestamps import LATEST
from odradek.proto.schemas import SCHEMAS_TOPIC

TIMEOUT_S: Final = 20.0
_ATTEMPT_MS: Final = 5_000
_PATIENCE_S: Final = 2.0
"""How long a request that memory can answer waits for the leader. A leader that is only busy answers sooner."""
_BRIEF_PATIENCE_S: Final = 0.2
_FOLLOW_WAIT_MS: Final = 30_000
_PAUSE_S: Final = 0.05
_PAUSE_S_MAX: Final = 2.0
_FETCH_BYTES: Final = 1024 * 1024

T = TypeVar("T")
Decide = Callable[[RegistryState], Awaitable[tuple[Change, T]]]
"""Returns a change, which is empty if there is nothing to do, and the result for the client."""


class _Source(NamedTuple):
    """A leader's log. After an unclean election by an operator, the next may have other records at the same offsets."""

    topic_id: bytes
    leader: int
    leader_epoch: int


class _End(NamedTuple):
    """The offset below which a leader's log has every acknowledged change."""

    source: _Source
    offset: int


class SchemaTopic:
    """This node's copy of the registry. The methods raise RegistryError.

    `state` lags by the time of one Fetch while the topic has a leader, and is empty until it has been read once.
    So what it has can be used at once, but only `read` tells that something does not exist."""

    def __init__(self, ports: CallPorts, random: Random) -> None:
        self.ports = ports
        self._random = random
        self._context = replace(ports.router.own, client_id=REGISTRY_CLIENT_ID)
        self.state = self._replayed = RegistryState()
        """They differ while the topic is read again from its start."""
        self._source: _Source | None = None
        self._offset = self._invalid_changes = 0
        self._reading, self._writing = asyncio.Lock(), asyncio.Lock()
        self._is_in_outage = False
        """Whether the leader or the controller failed to answer the last time."""
        self._followed: _Source | None = None
        self._following: asyncio.Task[None] | None = None
        self._is_stopped = False

    @property
    def has_been_read(self) -> bool:
        return bool(self.state.topic_id)

    def on_image(self, image: MetadataImage) -> None:
        """Follow the topic's leader, whenever there is one."""
        source = _source_in(image)
        if source == self._followed or self._is_stopped:
            return
        self._stop_following()
        self._followed = source
        if source is not None:
            self._following = asyncio.create_task(self._follow(source))

    def stop(self) -> None:
        self._is_stopped = True
        self._stop_following()

    async def read(self) -> RegistryState:
        """Return the state with every change that any node has acknowledged before the call."""
        return await _retried(self._read)

    async def try_to_read(self, is_urgent: bool = False) -> bool:
        """Bring `state` up to date like `read`, but return False soon if the leader does not answer.

        With `is_urgent` it also does not wait while the whole topic is read again from a new leader."""
        if not self.has_been_read:  # there is no memory to fall back on
            await self.read()
            return True
        patience_s = _BRIEF_PATIENCE_S if is_urgent or self._is_in_outage else _PATIENCE_S
        try:
            async with asyncio.timeout(patience_s) as timeout:
                end = await self._find_end()
                if not is_urgent:
                    timeout.reschedule(None)
                await self._read_to(end)
        except (TimeoutError, CallError):
            if not is_urgent:
                self._is_in_outage = True
            return False
        return True

    async def read_earlier(self, end_offset: int) -> RegistryState:
        """Return the state that the registry had when its topic ended at this offset."""

        async def attempt() -> RegistryState:
            end = await self._find_end()
            if end is None or end.offset < end_offset:
                raise RegistryError(Code.BAD_REQUEST, f"The topic {SCHEMAS_TOPIC} ends before {end_offset}")
            state = RegistryState()
            offset = 0
            while offset < end_offset:
                batches = await self._fetch(end.source, offset)
                offset = await run(_apply_earlier(state, batches, range(offset, end_offset)))
            return state

        return await _retried(attempt)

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

    def _stop_following(self) -> None:
        if self._following is not None:
            self._following.cancel()
            self._following = None

    async def _follow(self, source: _Source) -> None:
        pause_s = _PAUSE_S
        with suppress(RegistryError):  # it lasts, and each request reports it
            while True:
                with suppress(CallError):
                    await self._read()
                    while self._source == source:
                        await self._await_changes(source)
                        pause_s = _PAUSE_S
                await asyncio.sleep(pause_s)
                pause_s = min(2 * pause_s, _PAUSE_S_MAX)

    async def _await_changes(self, source: _Source) -> None:
        offset = self._offset
        batches = await self._fetch(source, offset, _FOLLOW_WAIT_MS)
        async with self._reading:
            if self._source == source and self._offset == offset:  # else a request has read them meanwhile
                await run(self._replay(batches))

    async def _read(self) -> RegistryState:
        await self._read_to(await self._find_end())
        return self.state

    async def _find_end(self) -> _End | None:
        """Ask the leader for the end of the topic. Returns None if there is no topic. Raises CallError."""
        if not await self.ports.router.catch_up():  # a deposed leader that is cut off would still answer
            raise CallError(ErrorCode.NOT_CONTROLLER, "this node reaches no active controller")
        image = self.ports.image()
        if image.topic(SCHEMAS_TOPIC) is None:
            return None
        if not image.has_schemas:
            is_restored = image.is_being_restored(SCHEMAS_TOPIC)
            why = "is being restored" if is_restored else "is not the registry's: delete it"
            raise RegistryError(Code.STORE_FAILED, f"The topic {SCHEMAS_TOPIC} {why}")
        source = _source_in(image)
        if source is None:
            raise CallError(ErrorCode.LEADER_NOT_AVAILABLE, "it has no leader")
        # Unlike Fetch, ListOffsets waits until a new leader knows the high watermark.
        asked = one_partition.list_offset(SCHEMAS_TOPIC, 0, LATEST)
        end = (await self._send(asked)).topics[0].partitions[0]
        self._is_in_outage = bool(end.error_code)
        check(end.error_code)
        if source != _source_in(self.ports.image()):  # either leader may have answered
            return await self._find_end()
        return _End(source, end.offset)

    async def _read_to(self, end: _End | None) -> None:
        if end is None:
            return
        async with self._reading:
            if end.source != self._source:
                if end.source != _source_in(self.ports.image()):
                    raise CallError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "its leader has changed")
                self._source = end.source
                self._offset = 0
                self._replayed = RegistryState()
            while self._offset < end.offset:
                await run(self._replay(await self._fetch(end.source, self._offset)))
            self.state = self._replayed
            self.state.continue_in(end.source.topic_id.hex())

    async def _fetch(self, source: _Source, offset: int, wait_ms: int = 500) -> Buffer:
        asked = one_partition.fetch(SCHEMAS_TOPIC, 0, offset, _FETCH_BYTES, wait_ms)
        deadline = after((wait_ms + _ATTEMPT_MS) / 1000)
        response = await self.ports.router.send(self._context, asked, deadline, to=source.leader)
        check(response.error_code or response.responses[0].partitions[0].error_code)
        return response.responses[0].partitions[0].records or b""

    def _replay(self, batches: Buffer) -> Steps[None]:
        for position, header in iter_headers(batches):
            for record in iter_records(batches, position):
                self._replayed.apply(json.loads(record.value or b""))
            self._offset = header.last_offset + 1
            yield

    async def _append(self, value: bytes) -> None:
        batch = build_batch([Record(0, self.ports.wall_ms(), None, value)])
        asked = one_partition.produce(SCHEMAS_TOPIC, 0, batch, _ATTEMPT_MS)
        answer = (await self._send(asked)).responses[0].partition_responses[0]
        check(answer.error_code, answer.error_message)

    async def _create(self) -> None:
        image, asked = self.ports.image(), CreateTopicsRequest(timeout_ms=_ATTEMPT_MS)
        replicas = max(safe_replica_count(image), self.ports.config().default_replication_factor)
        topic = asked.CreatableTopic(name=SCHEMAS_TOPIC, num_partitions=1, replication_factor=replicas)
        topic.configs = [asked.CreatableTopicConfig(name=k, value=v) for k, v in SCHEMAS_CONFIGS.items()]
        asked.topics = [topic]
        (answer,) = (await self._send(asked)).topics
        if answer.error_code != ErrorCode.TOPIC_ALREADY_EXISTS:
            check(answer.error_code, answer.error_message)

    async def _send(self, request: Request[ResponseT]) -> ResponseT:
        return await self.ports.router.send(self._context, request, after(_ATTEMPT_MS / 1000))


def _apply_earlier(state: RegistryState, batches: Buffer, offsets: range) -> Steps[int]:
    """Apply the changes at these offsets, and return the offset after the batches."""
    end = offsets.start
    for position, header in iter_headers(batches):
        for record in iter_records(batches, position):
            if record.offset in offsets:
                state.apply(json.loads(record.value or b""))
        end = header.last_offset + 1
        yield
    return end


def _source_in(image: MetadataImage) -> _Source | None:
    """Return None unless the topic is in service and has a leader."""
    topic = image.topic(SCHEMAS_TOPIC)
    if topic is None or not image.has_schemas:
        return None
    partition = topic.partitions[0]
    if partition.leader == NO_LEADER:
        return None
    return _Source(topic.topic_id, partition.leader, partition.leader_epoch)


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
