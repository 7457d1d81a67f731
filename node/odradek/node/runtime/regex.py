"""Compiles regular expressions from clients with RE2, which has Kafka's syntax and always matches in linear time."""

from __future__ import annotations

from re import Pattern, findall
from typing import Final

_RE2_BYTES_MAX: Final = 8 << 20  # RE2's default
_UNICODE_CLASSES_MAX: Final = 100
"""RE2 expands each Unicode class before it checks its memory limit. Thousands of them take seconds."""
_REPETITIONS_MAX: Final = 4000
"""RE2's time grows with the square of a run of optional parts: `a{0,1000}` 16 times takes half a second."""


def compile_pattern(text: str, bytes_max: int = _RE2_BYTES_MAX) -> Pattern[str]:
    """Compile a client's pattern with RE2. Raises ValueError if it is invalid or needs over `bytes_max` of memory."""
    import re2  # here, because few requests have a pattern

    if text.count(r"\p") + text.count(r"\P") > _UNICODE_CLASSES_MAX:
        raise ValueError(f"it has more than {_UNICODE_CLASSES_MAX} Unicode classes")
    if text.count("?") + sum(map(int, findall(r"[{,]([0-9]{1,4})}", text))) > _REPETITIONS_MAX:
        raise ValueError(f"it has more than {_REPETITIONS_MAX} repetitions")
    options = re2.Options()
    options.log_errors = False
    options.max_mem = bytes_max
    try:
        pattern: Pattern[str] = re2.compile(text, options)
    except re2.error as error:
        reason = error.args[0] if error.args else error
        raise ValueError(reason.decode("utf-8", "replace") if isinstance(reason, bytes) else reason) from None
    return pattern
