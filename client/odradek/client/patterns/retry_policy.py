"""The retry policy of the patterns: the number of attempts, and exponential backoff with jitter.

The module's name is part of stored data: a dead letter has the full name of `Reject` in a header.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from random import Random
from typing import Final

from odradek.client.patterns.argument_checks import check_like, check_number

log = logging.getLogger(__name__)


class _Default(int):
    """A default value that can be told from the same number given by the caller."""


_DEFAULT_MAX_DELAY_MS: Final = _Default(60_000)


class Reject(Exception):
    """Raise `Reject("reason")` in a handler or saga step to fail without a retry."""


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """Says how often to try a handler, and how long to wait between attempts."""

    #: The number of attempts, including the first.
    max_attempts: int = 5
    #: The delay before the first retry.
    first_delay_ms: int = 1_000
    #: Each retry multiplies the delay by this number.
    factor: float = 2.0
    #: The limit at which the delay stops growing. If you do not pass a limit, a longer `first_delay_ms`
    #: becomes the limit.
    max_delay_ms: int = _DEFAULT_MAX_DELAY_MS
    #: The fraction by which delays vary at random, so that retries do not all happen together.
    jitter: float = 0.2

    def __post_init__(self) -> None:
        limits = {"max_attempts": 1, "first_delay_ms": 0, "factor": 1, "max_delay_ms": 0, "jitter": 0}
        for name, least in limits.items():
            check_number(name, getattr(self, name), least)
        if self.jitter > 1:
            raise ValueError(f"jitter must be between 0 and 1, not {self.jitter}")
        if self.max_delay_ms is _DEFAULT_MAX_DELAY_MS:
            object.__setattr__(self, "max_delay_ms", max(int(self.max_delay_ms), self.first_delay_ms))

    def delay_ms(self, attempts: int, error: BaseException, random: Random) -> int | None:
        """Return the backoff after `attempts` failed attempts (1, 2, ...), or None if there is to be no retry."""
        assert attempts >= 1, attempts
        if attempts >= self.max_attempts or isinstance(error, Reject):
            return None
        # Cap the exponent to avoid a float overflow. The maximum delay is reached long before the cap.
        delay = min(self.first_delay_ms * self.factor ** min(attempts - 1, 64), self.max_delay_ms)
        return round(delay * (1 + self.jitter * (2 * random.random() - 1)))

    def on_failure(self, work: str, attempts: int, error: BaseException, random: Random) -> int | None:
        """Log a failed attempt, and return the backoff in ms before the next one, or None to give up."""
        delay_ms = self.delay_ms(attempts, error, random)
        if isinstance(error, Reject):
            log.info("%s was rejected: %s", work, error)
        elif delay_ms is None:
            log.error("%s failed at attempt %d, and is not retried", work, attempts, exc_info=error)
        else:
            text = "%s failed at attempt %d of %d, and is retried in %.1f s: %r"
            log.warning(text, work, attempts, self.max_attempts, delay_ms / 1000, error)
        return delay_ms


def policy_of(name: str, given: RetryPolicy | None) -> RetryPolicy:
    """Return the policy in the argument `name`, or the default one. Raises TypeError, also for a number: some libraries
    count attempts with it, and others retries."""
    return (
        RetryPolicy()
        if given is None
        else check_like(name, given, "RetryPolicy(max_attempts=3)", "on_failure")
    )
