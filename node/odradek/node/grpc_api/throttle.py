"""Holds gRPC calls to the quotas of their client.

A call is charged when its work is done. As on a Kafka connection, the node then does not read the client's next
request until the throttle time is over. A Consume stream pauses after its responses instead.
"""

from __future__ import annotations

import asyncio
import types
from collections.abc import Awaitable, Generator
from time import perf_counter
from typing import Any, Final

from grpc import StatusCode

from odradek.node.app.quotas import Quota
from odradek.node.grpc_api.methods import Call
from odradek.node.grpc_api.refusal import RefusalError
from odradek.proto.kafka.errors import ErrorCode

_BYTES: Final = {
    "Produce": Quota.PRODUCE,
    "Publish": Quota.PRODUCE,
    "PublishStream": Quota.PRODUCE,
    "Fetch": Quota.FETCH,
    "Consume": Quota.FETCH,
}
"""By method."""


class Throttle:
    """Of one call. The methods that wait raise RefusalError if the wait would outlast the client's deadline."""

    def __init__(self, call: Call, method: str) -> None:
        self._call = call
        self._quotas = call.node.quotas
        self._client = call.context
        self._bytes = _BYTES.get(method)

    async def begin(self) -> None:
        if self._bytes is Quota.FETCH:
            await self._wait_for(Quota.FETCH)

    async def before_request(self) -> None:
        """Acknowledgements in a Consume stream do not wait for the fetch quota."""
        await self._wait_for(Quota.REQUEST)
        if self._bytes is Quota.PRODUCE:
            await self._wait_for(Quota.PRODUCE)

    async def before_response(self) -> None:
        await self._wait_for(Quota.REQUEST)
        await self.begin()

    async def on_request(self, request: Any, size: int) -> None:
        if self._bytes is Quota.PRODUCE:
            self._quotas.charge(self._client, Quota.PRODUCE, size)
        elif hasattr(request, "transact") and request.HasField("transact"):
            await self._wait_for(Quota.PRODUCE)
            self._quotas.charge(self._client, Quota.PRODUCE, size)

    def on_response(self, size: int) -> None:
        if self._bytes is Quota.FETCH:
            self._quotas.charge(self._client, Quota.FETCH, size)

    @types.coroutine
    def timed(self, work: Awaitable[Any]) -> Generator[Any, Any, Any]:
        """Awaits `work`, and charges the time that it runs, without the time that it waits."""
        steps, error = work.__await__(), None
        while True:
            began_s = perf_counter()
            try:
                awaited = steps.send(None) if error is None else steps.throw(error)
            except StopIteration as end:
                return end.value
            finally:
                error = None
                self._quotas.charge(self._client, Quota.REQUEST, perf_counter() - began_s)
            try:
                yield awaited
            except BaseException as thrown:
                error = thrown

    async def _wait_for(self, quota: Quota) -> None:
        call = self._call
        # A loop, because other calls of the client go on meanwhile.
        while delay_ms := self._quotas.charge(self._client, quota, 0):
            if call.deadline_s is not None and call.now_s() + delay_ms / 1000 >= call.deadline_s:
                message = f"the client is over its quota {quota.value} for the next {delay_ms} ms"
                reason = ErrorCode.THROTTLING_QUOTA_EXCEEDED.name
                raise RefusalError(StatusCode.RESOURCE_EXHAUSTED, reason, message, retry_delay_ms=delay_ms)
            await asyncio.sleep(delay_ms / 1000)
            if call.deadline_s is None:
                call.give_up_s += delay_ms / 1000
