"""Repeats the requests to a bucket, and turns the last failure of a call into an OSError.

obstore's own retries are silent, cannot be interrupted, include a refused certificate, and leave out a DELETE that
hangs.
"""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, partial
from typing import Any, Final, TypeVar

from odradek.common.object_store.s3_failures import S3Cause, S3FailureError, explain
from odradek.common.object_store.s3_settings import S3Clients

T = TypeVar("T")

RETRY_S: Final = 60.0
"""For how long after its first failure a call is repeated."""
SILENCE_S: Final = 30.0
"""After so long without a byte of its response, a request has failed. After two such failures it gets longer."""
_FIRST_READ: Final = 1 / 2
"""That makes 15 s, so that one lost response does not end a command that waits 30 s for records."""
_LONGER: Final = 5 / 3
"""That makes 50 s, so that each silent request is repeated within a minute."""
PAUSES_S: Final = (0.2, 1.0, 2.0, 5.0)
_IN_DOUBT: Final = "an earlier attempt may have taken effect"


@dataclass(slots=True)
class S3Call:
    """One call of a bucket's method, which may take several requests."""

    verb: str
    check: Callable[[], None]
    """Runs before each attempt."""
    failures: int = 0
    """Counts those that may pass. After any of them, a write may have taken effect or may still do so."""
    timeouts: int = 0
    until_s: float = 0.0
    was_doubled: bool = False
    """Whether an upload was repeated beside its first attempt. The timeout of that attempt then ends the call."""

    @property
    def silence_s(self) -> float:
        if self.verb == "read" and not self.timeouts:
            return _FIRST_READ * SILENCE_S
        return SILENCE_S if self.timeouts < 2 else self.longest_silence_s

    @property
    def longest_silence_s(self) -> float:
        return _LONGER * SILENCE_S

    def upload_silence_s(self, extensions: int) -> float:
        return (1 + extensions) * SILENCE_S


class S3Retries:
    """Runs the requests to one location.

    `on_waiting` is told once of each reason for which a request has failed twice or hung, and is still repeated."""

    def __init__(self, url: str, clients: S3Clients, on_waiting: Callable[[str], object]) -> None:
        self._url = url
        self._clients = clients
        self._tell = cache(on_waiting)
        self._closed: Future[Any] = Future()
        self._had_credentials = False
        self.refuses_reads = False
        """Whether the latest attempt to read has failed otherwise than by silence, and is repeated."""

    @contextmanager
    def call(self, verb: str, name: str = "", check: Callable[[], None] = lambda: None) -> Iterator[S3Call]:
        """Yield a call for `repeat`, and raise the OSError for the failure that ends it."""
        call = S3Call(verb, check)
        try:
            yield call
        except S3FailureError as failure:
            if verb == "write" and call.failures and not failure.may_pass:
                failure = S3FailureError(S3Cause.UNAVAILABLE, f"{failure}; {_IN_DOUBT}")
            raise failure.as_os_error(verb, f"{self._url}/{name}".rstrip("/")) from None

    def repeat(self, call: S3Call, attempt: Callable[[S3Call], T]) -> T:
        """Make attempts until one succeeds, fails for good, or the call's time is up. Raises S3FailureError."""
        while True:
            _check(call)
            outcome = _in_background(partial(attempt, call))
            if outcome not in wait([outcome, self._closed], return_when=FIRST_COMPLETED).done:
                raise S3FailureError(S3Cause.UNAVAILABLE, "the command has ended")
            try:
                result = outcome.result()
            except Exception as error:
                failure = self.explain(error)
            else:
                self._had_credentials = True
                self._on_attempt(call, is_refused=False)
                return result
            self._on_attempt(call, is_refused=failure.may_pass and failure.cause is not S3Cause.TIMEOUT)
            if not failure.may_pass or (call.was_doubled and failure.cause is S3Cause.TIMEOUT):
                raise failure
            self._pause(call, failure)

    def before_repeat(self, call: S3Call) -> None:
        """Count an upload as failed that still runs, and is about to be sent again. Raises S3FailureError."""
        call.failures += 1
        call.was_doubled = True
        if self._closed.done():
            raise S3FailureError(S3Cause.UNAVAILABLE, "the command has ended")
        try:
            call.check()
        except Exception as error:  # `repeat` checks once more, and raises that for the caller
            raise S3FailureError(S3Cause.UNAVAILABLE, str(error)) from None
        silence = f"no answer after {call.longest_silence_s:g} s"
        self._tell(
            f"{self._url}: an upload has {silence}, as the store hangs or the link is slow; sending it again"
        )

    def explain(self, error: Exception) -> S3FailureError:
        failure = explain(error, has_role=self._clients.has_role, had_credentials=self._had_credentials)
        if failure.cause is S3Cause.NO_SUCH_KEY:
            self._had_credentials = True
        if failure.cause is S3Cause.EXPIRED_ROLE:
            self._clients.forget_credentials()
        return failure

    def close(self) -> None:
        self._closed.set_result(None)

    def _on_attempt(self, call: S3Call, *, is_refused: bool) -> None:
        if call.verb == "read":
            self.refuses_reads = is_refused

    def _pause(self, call: S3Call, failure: S3FailureError) -> None:
        pause_s = PAUSES_S[min(call.failures, len(PAUSES_S) - 1)] * random.uniform(0.5, 1)
        call.failures += 1
        call.timeouts += failure.cause is S3Cause.TIMEOUT
        if call.failures > 1 or call.timeouts:
            self._tell(f"{self._url}: cannot {call.verb}: {failure}; trying again for {RETRY_S:g} s")
        call.until_s = call.until_s or time.monotonic() + RETRY_S
        left_s = call.until_s - time.monotonic()
        if left_s <= 0 or wait([self._closed], min(pause_s, left_s)).done:
            raise S3FailureError(failure.cause, f"{failure}; gave up after attempt {call.failures}")


def _check(call: S3Call) -> None:
    try:
        call.check()
    except OSError as error:
        if call.verb == "write" and call.failures:
            raise S3FailureError(S3Cause.UNAVAILABLE, f"{error.strerror}; {_IN_DOUBT}") from None
        raise


def _in_background(request: Callable[[], T]) -> Future[T]:
    """Start a request in a thread that the process does not wait for, so that Ctrl-C also ends one that hangs."""
    outcome: Future[T] = Future()

    def run() -> None:
        try:
            outcome.set_result(request())
        except BaseException as error:  # a panic of obstore is no Exception
            outcome.set_exception(error)

    threading.Thread(target=run, name="bucket-request", daemon=True).start()
    return outcome
