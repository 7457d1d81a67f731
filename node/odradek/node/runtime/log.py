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
_PREFIX: Final = "odradek."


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


def _indented(text: str) -> str:
    return "\n".join(f"    {line}" for line in text.splitlines())
