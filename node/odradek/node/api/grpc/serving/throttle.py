"""Enforces client quotas on gRPC calls.

A call is charged when its work is done. As on a Kafka connection, the node then does not read the client's next
request until the throttle time is over. A Consume or Receive stream gets no records meanwhile.
"""

from __future__ import annotations

import asyncio
import types
from collections.abc import Awaitable, Generator
from typing import Any, Final, TypeVar

from grpc import StatusCode

from odradek.common.clock import perf_counter
from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.quotas.buckets import QuotaType
from odradek.proto.kafka.errors import ErrorCode

_BYTES: Final = {
    "Produce": QuotaType.PRODUCE,
    "Publish": QuotaType.PRODUCE,
    "PublishStream": QuotaType.PRODUCE,
    "Fetch": QuotaType.FETCH,
    "ReadRecords": QuotaType.FETCH,
    "Consume": QuotaType.FETCH,
    "Receive": QuotaType.FETCH,
}
"""The byte-rate quota that each method counts against."""
_CHARGE_EVERY_S: Final = 0.01
_PAUSE_S_MAX: Final = 1.0
"""A throttled call checks its quota again this often, because the quota may have been raised."""

T = TypeVar("T")


class CallThrottle:
    """Charges one gRPC call to its client's quotas and delays it. A delay beyond the deadline raises StatusError."""

    def __init__(self, call: GrpcCall, method: str) -> None:
        self._call = call
        self._quotas = call.node.quotas
        self._client = call.context
        self._bytes = _BYTES.get(method)
        self._is_holding_back = False

    async def begin(self) -> None:
        if self._bytes is QuotaType.FETCH:
            await self._wait_for(QuotaType.FETCH)

    async def before_request(self) -> None:
        """Wait while the client exceeds its request or produce quota. The fetch quota is not waited for here, because
        that would delay a consumer's acknowledgements."""
        await self._wait_for(QuotaType.REQUEST)
        if self._bytes is QuotaType.PRODUCE:
            await self._wait_for(QuotaType.PRODUCE)

    async def on_request(self, request: Any, size: int) -> None:
        if self._bytes is QuotaType.PRODUCE:
            self._quotas.charge(self._client, QuotaType.PRODUCE, size)
        elif hasattr(request, "transact") and request.HasField("transact"):
            await self._wait_for(QuotaType.PRODUCE)
            self._quotas.charge(self._client, QuotaType.PRODUCE, size)

    def on_response(self, size: int) -> None:
        if self._bytes is QuotaType.FETCH:
            self._quotas.charge(self._client, QuotaType.FETCH, size)
            if self._quotas.is_used and not self._is_holding_back:
                self._hold_back()

    def _hold_back(self) -> None:
        if (on_throttle := self._call.on_throttle) is None:
            return
        delay_ms = max(
            self._quotas.delay_ms(self._client, one) for one in (QuotaType.FETCH, QuotaType.REQUEST)
        )
        self._is_holding_back = delay_ms > 0
        on_throttle(self._is_holding_back)
        if delay_ms:
            asyncio.get_running_loop().call_later(min(delay_ms / 1000, _PAUSE_S_MAX), self._hold_back)

    def timed(self, work: Awaitable[T]) -> Awaitable[T]:
        """Wrap `work` so that its running time, but not its waiting time, is charged to the client's request quota."""
        return self._timed(work) if self._quotas.is_used else work

    @types.coroutine
    def _timed(self, work: Awaitable[Any]) -> Generator[Any, Any, Any]:
        steps, error, busy_s = work.__await__(), None, 0.0
        try:
            while True:
                began_s = perf_counter()
                try:
                    awaited = steps.send(None) if error is None else steps.throw(error)
                except StopIteration as end:
                    return end.value
                finally:
                    error, busy_s = None, busy_s + perf_counter() - began_s
                if busy_s >= _CHARGE_EVERY_S:
                    self._quotas.charge(self._client, QuotaType.REQUEST, busy_s)
                    busy_s = 0.0
                try:
                    yield awaited
                except BaseException as thrown:
                    error = thrown
        finally:
            self._quotas.charge(self._client, QuotaType.REQUEST, busy_s)

    async def _wait_for(self, quota: QuotaType) -> None:
        call = self._call
        while self._quotas.is_used and (delay_ms := self._quotas.delay_ms(self._client, quota)):
            if call.deadline_s is not None and call.now_s() + delay_ms / 1000 >= call.give_up_s:
                message = f"the client is over its quota {quota.value} for the next {delay_ms} ms"
                reason = ErrorCode.THROTTLING_QUOTA_EXCEEDED.name
                raise StatusError(StatusCode.RESOURCE_EXHAUSTED, reason, message, retry_delay_ms=delay_ms)
            pause_s = min(delay_ms / 1000, _PAUSE_S_MAX)
            await asyncio.sleep(pause_s)
            if call.deadline_s is None:
                call.give_up_s += pause_s
