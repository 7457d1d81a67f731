"""The options of a record for a queue, such as `delay` and `priority`, and the headers that carry them."""

from __future__ import annotations

import math
from collections.abc import Mapping
from datetime import datetime, timedelta
from numbers import Real
from typing import Any, Final, NamedTuple, TypedDict

from odradek.client.records import Header, Headers, check_int, check_settings
from odradek.proto import queue_headers as names


class QueueOptions(TypedDict, total=False):
    """The keyword arguments of `send`, `send_many` and `publish` that control how a queue delivers a message.

    * `delay`: how long the queue holds the message back, in seconds or as a timedelta. The maximum is the topic's
      `odradek.queue.max.delay.ms` (7 days).
    * `deliver_at`: the earliest time of delivery, as a datetime with a time zone. Use it instead of `delay`.
    * `ttl`: how long the message may wait for a worker before it expires, in seconds or as a timedelta. For a delayed
      message, this time starts when the delay ends. An expired message becomes a dead letter.
    * `priority` (4): a number from 0 to 7. Messages with a higher priority are delivered first.
    * `tenant`: the name of the customer that the message belongs to. The queue alternates between tenants, so that one
      customer's backlog does not hold up the others.
    * `route`: a label such as "order.paid". A queue with bindings (patterns such as `order.*`) gets only messages whose
      route matches a binding.

    Create the queue before you use these options. The call raises UnknownTopicError if the topic is missing. It raises
    InvalidRecordError if the delay is too long, or if the topic setting `odradek.queue.enable`, which permits these
    options, is off. Consumer groups ignore these options.
    """

    delay: float | timedelta | None
    deliver_at: datetime | None
    ttl: float | timedelta | None
    priority: int | None
    tenant: str | None
    route: str | None


_REPLACES: Final = {
    names.DELAY_MS: names.DELIVER_AT,
    names.DELIVER_AT: names.DELAY_MS,
    names.TTL_MS: names.EXPIRES_AT,
}


class CheckedOptions(NamedTuple):
    """Valid `QueueOptions` as headers, with their delay or their time of delivery in ms, else 0."""

    headers: tuple[Header, ...]
    delay_ms: int
    deliver_at_ms: int

    def added_to(self, headers: Headers) -> Headers:
        """Return a record's headers with these, which replace those for the same purpose. Raises ValueError."""
        if not headers:
            return self.headers
        replaced = {one for name, _ in self.headers for one in (name, _REPLACES.get(name))}
        merged = (*(header for header in headers if header[0] not in replaced), *self.headers)
        names.parse_queue_headers(merged)
        return merged


def checked_options(options: Mapping[str, Any]) -> CheckedOptions | None:
    """Check `QueueOptions`; None if none is given. Raises a TypeError or ValueError that names the argument."""
    check_settings("a record", options, QueueOptions.__annotations__)
    numbers: dict[str, int] = {}
    if (delay := options.get("delay")) is not None:
        numbers[names.DELAY_MS] = duration_ms("delay", delay)
    if (deliver_at := options.get("deliver_at")) is not None:
        if delay is not None:
            raise ValueError("give delay or deliver_at, not both")
        numbers[names.DELIVER_AT] = _time_ms(deliver_at)
    if (ttl := options.get("ttl")) is not None:
        numbers[names.TTL_MS] = duration_ms("ttl", ttl)
        if not numbers[names.TTL_MS]:
            raise ValueError("ttl must be more than 0: leave it out for a record that never expires")
    if (priority := options.get("priority")) is not None:
        numbers[names.PRIORITY] = check_int("priority", priority, 0, names.MAX_PRIORITY)
    headers = [(name, b"%d" % number) for name, number in numbers.items()]
    for option, name in (("tenant", names.TENANT), ("route", names.ROUTE)):
        if (text := options.get(option)) is not None:
            headers.append((name, _text(option, text)))
    if not headers:
        return None
    return CheckedOptions(tuple(headers), numbers.get(names.DELAY_MS, 0), numbers.get(names.DELIVER_AT, 0))


def duration_ms(name: str, duration: object) -> int:
    """Convert seconds or a timedelta to ms, rounded up. Raises a TypeError or ValueError that names the argument."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(seconds, bool) or not isinstance(seconds, Real):
        raise TypeError(f"{name} must be seconds or a timedelta, not {type(duration).__name__}")
    if seconds < 0 or not seconds <= names.MAX_TIME_MS // 1000:
        raise ValueError(f"{name} must be from 0 to {names.MAX_TIME_MS // 1000} seconds, not {seconds}")
    return math.ceil(round(float(seconds) * 1000, 3))


def _time_ms(moment: object) -> int:
    if not isinstance(moment, datetime):
        raise TypeError(f"deliver_at must be a datetime, not {type(moment).__name__}")
    if moment.utcoffset() is None:
        raise ValueError(f"deliver_at {moment} has no time zone: add one, or call its astimezone()")
    if not 1971 <= moment.year <= 6000:
        raise ValueError(f"deliver_at must be in the years 1971 to 6000, not {moment}")
    return math.ceil(round(moment.timestamp() * 1000, 2))


def _text(name: str, text: object) -> bytes:
    if not isinstance(text, str):
        raise TypeError(f"{name} must be str, not {type(text).__name__}")
    data = text.encode()
    if len(data) > names.MAX_TEXT_BYTES:
        raise ValueError(f"{name} must have at most {names.MAX_TEXT_BYTES} bytes, not {len(data)}")
    return data
