"""Charges the requests of one Kafka connection to the quotas of its client, and throttles the connection.

A request that finds its client in debt is answered as usual, with the throttle time. The node reads nothing from the
connection until that time has passed after the response (KIP-219). Such a request takes no fast path, because
those pack their responses without a throttle time.

The bytes of a Produce count when it arrives. Those of a Fetch, and the time of a request, are known only afterwards,
so they throttle the next request.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from copy import copy
from dataclasses import replace
from functools import partial
from struct import Struct
from typing import Any, Final

from odradek.common import slices
from odradek.common.work_time import WorkAccount
from odradek.node.api.kafka.replies import Reply, SessionRoute
from odradek.node.dataplane.fetch_reader import FIRST_WITH_REPLICA_STATE, NO_RECORDS
from odradek.node.net.connection import KafkaConnection, PeerError
from odradek.node.quotas.buckets import FIRST_REQUEST_WAIT_MS_MAX, QuotaBucket, Quotas, QuotaType
from odradek.node.requests.api import EncodedResponse, Outcome
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.api import ApiKey, response_class
from odradek.proto.kafka.headers import decode_response_header

_FETCH_LIMITS: Final = Struct(">iii")  # max_wait_ms, min_bytes, max_bytes
_THROTTLE_TIME: Final = Struct(">i")
_QUOTA_OF_BYTES: Final = {
    ApiKey.PRODUCE: QuotaType.PRODUCE,
    ApiKey.FETCH: QuotaType.FETCH,
    ApiKey.SHARE_FETCH: QuotaType.FETCH,
}
_FETCHED_S_MIN: Final = 0.1
"""A consumer that has used up its quota still gets this many seconds' worth of its rate per response, or one batch."""


class Throttle:
    """Mutes one Kafka connection while its client exceeds a quota, and calls `on_unmuted` after each pause."""

    def __init__(self, quotas: Quotas, connection: KafkaConnection, on_unmuted: Callable[[], None]) -> None:
        self._quotas = quotas
        self._connection = connection
        self._on_unmuted: Callable[[], None] | None = on_unmuted
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._muted_until = 0.0
        self._context: RequestContext | None = None  # the last request's
        self._entered: set[QuotaType] = set()
        self._fetched_from: QuotaBucket | None = None  # the bucket to charge for the Fetch in flight
        self._has_waited_to_fetch = False

    def admit(
        self, route: SessionRoute, frame: memoryview, buckets: Mapping[QuotaType, QuotaBucket]
    ) -> SessionRoute | None:
        """Charge a request to the quotas. Returns its route, or None if it must wait while muted. Raises PeerError."""
        self._context, now_ms, key = route.context, self._quotas.now_ms(), route.api.key
        if self._timer is not None or not self._enter(key, len(frame), buckets, now_ms):
            return None
        quota, throttle_ms = QuotaType.REQUEST, 0
        if QuotaType.REQUEST in buckets:
            throttle_ms = buckets[QuotaType.REQUEST].throttle_ms(now_ms)
        of_bytes = _QUOTA_OF_BYTES.get(key)
        if of_bytes is not None and of_bytes in buckets:
            if of_bytes is QuotaType.PRODUCE:
                buckets[of_bytes].take(len(frame), now_ms)
            if (bytes_ms := buckets[of_bytes].throttle_ms(now_ms)) > throttle_ms:
                quota, throttle_ms = of_bytes, bytes_ms
        if key == ApiKey.FETCH:
            # After one throttled Fetch the next is served. Else a consumer could starve others that share its quota.
            throttle_ms = 0 if self._has_waited_to_fetch else throttle_ms
            self._has_waited_to_fetch = throttle_ms > 0
            self._fetched_from = None if throttle_ms else buckets.get(QuotaType.FETCH)
            self._limit_fetch(route, frame, now_ms)
        elif key == ApiKey.SHARE_FETCH:  # as in Kafka it gets its records, and the pause comes afterwards
            self._fetched_from = buckets.get(QuotaType.FETCH)
        if not throttle_ms and route.fast_path is not None:
            return route
        self._quotas.throttled_ms[quota] += throttle_ms
        self._mute(throttle_ms)
        return replace(route, fast_path=None, stamp=partial(self._stamp, route, throttle_ms))

    def account(self, bucket: QuotaBucket) -> WorkAccount:
        """Return an account that charges the processing time of one request to `bucket`."""
        now_ms, seconds_max = self._quotas.now_ms, self._quotas.request_seconds_max(bucket)
        return WorkAccount(
            slices.clock_of(self._loop), lambda seconds: bucket.take(seconds, now_ms()), seconds_max
        )

    def on_response(self, reply: Reply) -> None:
        bucket, self._fetched_from = self._fetched_from, None
        if bucket is not None:
            bucket.take(sum(map(len, reply.buffers or ())), self._quotas.now_ms())

    def close(self) -> None:
        self._on_unmuted = None
        self._cancel_timer()

    def _enter(self, key: int, size: int, buckets: Mapping[QuotaType, QuotaBucket], now_ms: int) -> bool:
        """Mute a new connection and return False if its client already exceeds the request or produce quota."""
        for quota in (
            (QuotaType.REQUEST, QuotaType.PRODUCE) if key == ApiKey.PRODUCE else (QuotaType.REQUEST,)
        ):
            if quota in self._entered or (bucket := buckets.get(quota)) is None:
                continue
            self._entered.add(quota)
            if quota is QuotaType.PRODUCE:
                cost_ms = int(size * 1000 / bucket.rate)
            else:
                cost_ms = min(bucket.wait_ms(now_ms), 1000 * self._quotas.window_s)
            wait_ms = bucket.first_request_wait_ms(now_ms, cost_ms)
            if wait_ms > FIRST_REQUEST_WAIT_MS_MAX:
                raise PeerError(f"its client is far above its {quota.value}, and opens further connections")
            if wait_ms:
                self._quotas.throttled_ms[quota] += wait_ms
                self._mute(wait_ms)
                return False
        return True

    def _limit_fetch(self, route: SessionRoute, frame: memoryview, now_ms: int) -> None:
        """Lower the limits of a Fetch in its frame. It is still served, so that its fetch session advances."""
        at = route.body_at + (4 if route.version < FIRST_WITH_REPLICA_STATE else 0)
        if len(frame) < at + _FETCH_LIMITS.size:
            return  # the decoder will reject the short frame
        if self._has_waited_to_fetch:
            _FETCH_LIMITS.pack_into(frame, at, 0, 0, NO_RECORDS)
        elif (bucket := self._fetched_from) is not None:
            most = max(1, int(bucket.available(now_ms)), int(bucket.rate * _FETCHED_S_MIN))
            wait_ms, min_bytes, max_bytes = _FETCH_LIMITS.unpack_from(frame, at)
            _FETCH_LIMITS.pack_into(frame, at, wait_ms, min_bytes, min(max_bytes, most))

    def _stamp(self, route: SessionRoute, throttle_ms: int, outcome: Any) -> Outcome:
        """Set the response's throttle time and mute the connection. A longer one from the mutation quota is kept."""
        key = route.api.key
        if isinstance(outcome, EncodedResponse):
            first = response_class(key).FIELDS[0]
            if first.name == "throttle_time_ms" and route.version >= int(first.versions.removesuffix("+")):
                at = decode_response_header(outcome.data, key, route.version)[1]
                (told_ms,) = _THROTTLE_TIME.unpack_from(outcome.data, at)
                if throttle_ms > told_ms:
                    _THROTTLE_TIME.pack_into(data := bytearray(outcome.data), at, throttle_ms)
                    outcome = EncodedResponse(data)
                throttle_ms = max(throttle_ms, told_ms)
        elif hasattr(outcome, "throttle_time_ms"):
            if throttle_ms > outcome.throttle_time_ms:
                outcome = copy(outcome)  # a handler may give the same response to others
                outcome.throttle_time_ms = throttle_ms
            throttle_ms = outcome.throttle_time_ms
        self._mute(throttle_ms)
        stamped: Outcome = outcome
        return stamped

    def _mute(self, duration_ms: int) -> None:
        if duration_ms and self._on_unmuted is not None:
            self._unmute_in(duration_ms)
            self._connection.mute()

    def _unmute_in(self, duration_ms: int) -> None:
        self._cancel_timer()
        self._muted_until = self._loop.time() + duration_ms / 1000
        self._timer = self._loop.call_at(self._muted_until, self._unmute)
        self._quotas.on_change[self._on_change] = None

    def _on_change(self) -> None:
        """Shorten the pause if a quota was raised or removed."""
        assert self._context is not None
        buckets, now_ms = self._quotas.buckets_of(self._context), self._quotas.now_ms()
        left_ms = max((bucket.throttle_ms(now_ms) for bucket in buckets.values()), default=0)
        if self._loop.time() + left_ms / 1000 < self._muted_until:
            self._unmute_in(left_ms)

    def _unmute(self) -> None:
        self._cancel_timer()
        assert self._on_unmuted is not None
        self._on_unmuted()
        if self._timer is None:
            self._connection.unmute()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            del self._quotas.on_change[self._on_change]
