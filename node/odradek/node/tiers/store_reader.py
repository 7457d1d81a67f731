"""Reads bytes of stored objects, through another broker if this one gets no answer from the store.

Only a partition's leader serves its old records. Without this, one node with outdated keys or a broken route to the
store would stop their consumers. The broker's own request goes on meanwhile, so a slow store is never given up on.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from odradek.common.object_store.store import ArchivedFileError
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.metadata.remote_objects import RemoteObject
from odradek.node.metadata.tiers import NO_TIER, TierKey
from odradek.node.requests.router import after
from odradek.node.runtime.memory_limit import MemoryClaim
from odradek.node.tiers.ports import TierPorts
from odradek.node.tiers.probe import ABSENT
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.tiers import ReadObjectRequest, ReadObjectResponse

log = logging.getLogger(__name__)

_PATIENCE_S: Final = 5.0
"""For so long the store may be silent before another broker is asked too, unless it has failed lately."""
_OTHER_TIMEOUT_S: Final = 15.0
_BUCKET_TIMEOUT_S: Final = 120.0
"""A bucket repeats a silent request by itself. This leaves time for that, and for a slow link."""
_FOLDER_TIMEOUT_S: Final = 50.0
_ONE_BYTE_TIMEOUT_S: Final = 10.0
_PROBLEM_MS: Final = 300_000
"""For so long a failed read is remembered, unless another succeeds."""


class ObjectRange(NamedTuple):
    """Names some bytes of an object."""

    key: TierKey
    remote: RemoteObject
    position: int
    size: int

    def covers(self, other: ObjectRange) -> bool:
        return self.position <= other.position and other.position + other.size <= self.position + self.size


class StoreReader:
    """The reads of one broker."""

    def __init__(self, ports: TierPorts) -> None:
        self._ports = ports
        self._turn = 0
        """Chooses the other broker. It stays while that one answers."""
        self._warnings = RateLimitedLog(log)
        self._last_failure: tuple[int, str] | None = None
        """When and why this broker's latest read has failed, if it has."""
        is_folder = Path(ports.config.remote_storage_url).is_absolute()
        self._timeout_s = _FOLDER_TIMEOUT_S if is_folder else _BUCKET_TIMEOUT_S
        self.failed_reads = 0
        self.on_read: Callable[[ObjectRange], None] = lambda _: None
        self.on_doubt: Callable[[ObjectRange, OSError], None] = lambda *_: None
        """Hears of bytes that no broker can read, or not in time, unless their object is missing."""
        self.is_unreadable: Callable[[ObjectRange], bool] = lambda _: False
        """Whether the object is known to be at fault, so that its failures say nothing of the store."""

    @property
    def problem(self) -> str:
        """Why this broker has lately got no answer from the store, or empty."""
        if self._last_failure is None:
            return ""
        failed_ms, reason = self._last_failure
        return reason if self._ports.wall_ms() - failed_ms < _PROBLEM_MS else ""

    async def read(self, key: TierKey, remote: RemoteObject, position: int, size: int) -> bytes:
        """Return a range of an object. Raises the OSError of this broker's own request if no other has the bytes."""
        wanted = ObjectRange(key, remote, position, size)
        # A read that is only slow must not be made twice.
        doubt = asyncio.get_running_loop().call_later(
            _PATIENCE_S, self.on_doubt, wanted._replace(size=1), TimeoutError()
        )
        try:
            data = await self._read_anywhere(wanted)
        except FileNotFoundError:
            raise
        except OSError as error:
            self.on_doubt(wanted, error)
            raise
        finally:
            doubt.cancel()
        self.on_read(wanted)
        return data

    async def try_range(self, wanted: ObjectRange) -> None:
        """Raise OSError if no broker can read a range, or if its first byte does not come soon."""
        try:
            async with asyncio.timeout(_ONE_BYTE_TIMEOUT_S) as limit:
                await self._read_anywhere(wanted._replace(size=1))
        except TimeoutError:
            self.failed_reads += limit.expired()
            raise
        if wanted.size > 1:
            await self._read_anywhere(wanted)

    async def require_answer(self) -> None:
        """Raise OSError unless the store soon answers this broker's request for an object that does not exist."""
        try:
            async with asyncio.timeout(_ONE_BYTE_TIMEOUT_S):
                await self._ports.store.read_part(ABSENT, 0, 1)
        except FileNotFoundError:
            pass
        except OSError as error:
            self.failed_reads += 1
            self._on_failure(str(error) or self._ports.store.waiting_reason or "it has not answered")
            raise

    def acquit_store(self) -> None:
        """Forget the latest failure, since it has turned out to be that of one object."""
        self._last_failure = None

    async def _read_anywhere(self, wanted: ObjectRange) -> bytes:
        request = ReadObjectRequest(
            topic_id=wanted.key[0],
            partition=wanted.key[1],
            base_offset=wanted.remote.base_offset,
            token=wanted.remote.token,
            position=wanted.position,
            size=wanted.size,
        )
        patience_s = 0 if self.problem else _PATIENCE_S
        own = asyncio.create_task(self._read_own(wanted))
        try:
            while not own.done():
                await asyncio.wait([own], timeout=patience_s)
                if _has_answer(own):
                    break
                if (data := await self._race(own, request)) is not None:
                    if patience_s and not own.done() and not self.is_unreadable(wanted):
                        self._on_failure(f"it has not answered within {patience_s:g} s")
                    return data
                patience_s = _PATIENCE_S
            return own.result()
        finally:
            own.cancel()

    async def read_for_other(self, request: ReadObjectRequest) -> ReadObjectResponse:
        """Serve another broker. Only stored objects are read, since other clusters may share the bucket."""
        key = request.topic_id, request.partition
        stored = self._ports.image().tiers.get(key, NO_TIER).stored
        remote = next(stored.following(request.base_offset), None)
        if remote is None or remote.token != request.token:
            return ReadObjectResponse(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
        if not 0 <= request.position < request.position + request.size <= remote.size:
            return ReadObjectResponse(error_code=ErrorCode.INVALID_REQUEST)

        claim = MemoryClaim(self._ports.memory)
        claim.hold(request.size)
        try:
            async with asyncio.timeout(_OTHER_TIMEOUT_S):
                data = await self._read_store(ObjectRange(key, remote, request.position, request.size))
        except OSError:  # the object may be at fault, which its leader finds out
            return ReadObjectResponse(error_code=ErrorCode.KAFKA_STORAGE_ERROR)
        finally:
            claim.release()
        return ReadObjectResponse(data=data)

    async def _race(self, own: asyncio.Task[bytes], request: ReadObjectRequest) -> bytes | None:
        """Return the bytes from another broker. None if it has none, or if the store answers `own` first."""
        other = asyncio.create_task(self._ask_other(request))
        try:
            await asyncio.wait([own, other], return_when=asyncio.FIRST_COMPLETED)
            return None if _has_answer(own) else await other
        finally:
            other.cancel()

    async def _ask_other(self, request: ReadObjectRequest) -> bytes | None:
        """Ask one broker of another host. If that fails, the next attempt asks the next one."""
        image = self._ports.image()
        host_id = image.host_of(self._ports.config.node_id)
        others = [one.broker_id for one in image.live_brokers if one.host_id != host_id]
        if not others:
            return None
        turn = self._turn
        to = others[turn % len(others)]
        router = self._ports.router
        response = await router.send(router.own, request, after(_OTHER_TIMEOUT_S), to=to)
        if response.error_code:
            self._turn = max(self._turn, turn + 1)  # the reads that fail together count once
            return None
        return bytes(response.data)

    async def _read_own(self, wanted: ObjectRange) -> bytes:
        try:
            return await self._read_store(wanted)
        except (FileNotFoundError, ArchivedFileError):
            raise
        except OSError as error:
            if not self.is_unreadable(wanted):
                self._on_failure(str(error) or "it has not answered")
            raise

    async def _read_store(self, wanted: ObjectRange) -> bytes:
        name = wanted.remote.name(*wanted.key)
        try:
            async with asyncio.timeout(self._timeout_s):
                data = await self._ports.store.read_part(name, wanted.position, wanted.size)
        except OSError:
            self.failed_reads += 1
            raise
        self._last_failure = None
        return data

    def _on_failure(self, reason: str) -> None:
        self._last_failure = self._ports.wall_ms(), reason
        self._warnings.warn("read", "this node cannot read old records from the store: %s", reason)


def _has_answer(own: asyncio.Task[bytes]) -> bool:
    """Whether the store has sent the bytes, or has said that the object is missing or archived."""
    return own.done() and isinstance(own.exception(), FileNotFoundError | ArchivedFileError | None)
