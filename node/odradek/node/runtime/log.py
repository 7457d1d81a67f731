"""Configures the node's logging: one line for each event, on one stream.

A line has the time (UTC), the level, the module and the text. Line breaks in a text are written as \\n, so that nobody
can forge a line. A traceback follows its line, indented.
"""

from __future__ import annotations

import logging
import time
from typing import Final, TextIO

from odradek.node.runtime.output import NonBlockingOutput

LEVELS: Final = ("debug", "info", "warning", "error")
KAFKA_LEVELS: Final = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}
"""The levels that can be set while the node runs, by Kafka's names. No line has the level TRACE."""
ROOT: Final = "root"
_PREFIX: Final = "odradek."
_PACKAGES: Final = ("odradek", "asyncio", "grpc")


class LineFormatter(logging.Formatter):
    """Formats a log record as one line: `2026-01-31T12:00:00.123Z INFO    node.server.server: text`.
    `process` stands in brackets before the module, where several processes write to one stream."""

    def __init__(self, process: str = "") -> None:
        super().__init__()
        self._process = process and f"[{process}] "

    def format(self, record: logging.LogRecord) -> str:
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        source = record.name.removeprefix(_PREFIX)
        text = record.getMessage().replace("\r", "\\r").replace("\n", "\\n")
        line = f"{stamp}.{int(record.msecs):03d}Z {record.levelname:<7} {self._process}{source}: {text}"
        if record.exc_info and not record.exc_text:
            record.exc_text = self.formatException(record.exc_info)
        return f"{line}\n{_indented(record.exc_text)}" if record.exc_text else line


def configure_logging(level: str, stream: TextIO | NonBlockingOutput, process: str = "") -> None:
    """Log everything of `level` (one of LEVELS) and above to `stream`, in place of the existing handlers."""
    handler = logging.StreamHandler(stream)
    handler.setFormatter(LineFormatter(process))
    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(level.upper())
    # The event loop reports every slow callback at debug level, which drowns everything else.
    logging.getLogger("asyncio").setLevel(max(logging.INFO, root.level))


def current_levels() -> dict[str, str]:
    """Return the effective level, in Kafka's words, of the root and of each loaded module and package that logs."""
    names = [name for name in list(logging.root.manager.loggerDict) if name.partition(".")[0] in _PACKAGES]
    levels = {name: logging.getLogger(name).getEffectiveLevel() for name in (ROOT, *sorted(names))}
    return {
        name: next((word for word, number in KAFKA_LEVELS.items() if level <= number), "FATAL")
        for name, level in levels.items()
    }


def set_level(name: str, level: str | None) -> None:
    """Set the level of a logger, and so of all below it without one. With None it follows the logger above it again."""
    logging.getLogger(name).setLevel(logging.NOTSET if level is None else KAFKA_LEVELS[level])


def _indented(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines())
