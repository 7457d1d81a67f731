"""Configures the node's logging: one line for each event, on one stream.

A line has the time (UTC), the level, the module and the text. Line breaks in a text are written as \\n, so that nobody
can forge a line. A traceback follows its line, indented. In JSON, a line is one object that also has the traceback,
and what Python itself would print to standard error is logged too.
"""

from __future__ import annotations

import json
import logging
import sys
import threading
import time
from types import TracebackType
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
        source = record.name.removeprefix(_PREFIX)
        text = record.getMessage().replace("\r", "\\r").replace("\n", "\\n")
        line = f"{_time(record)} {record.levelname:<7} {self._process}{source}: {text}"
        if record.exc_info and not record.exc_text:
            record.exc_text = self.formatException(record.exc_info)
        return f"{line}\n{_indented(record.exc_text)}" if record.exc_text else line


class JsonFormatter(logging.Formatter):
    """Formats a log record as one JSON object in ASCII, so that no character of a text can end the line."""

    def __init__(self, process: str = "") -> None:
        super().__init__()
        self._process = process

    def format(self, record: logging.LogRecord) -> str:
        try:
            message = record.getMessage()
        except Exception:  # `logging` would print this mistake as text
            message = f"{record.msg!r} % {record.args!r}"
        fields = {"time": _time(record), "level": record.levelname, "logger": record.name, "message": message}
        if self._process:
            fields["process"] = self._process
        if record.exc_info:
            fields["traceback"] = self.formatException(record.exc_info)
        return json.dumps(fields)


def configure_logging(
    level: str, stream: TextIO | NonBlockingOutput, process: str = "", log_format: str = "text"
) -> None:
    """Log everything of `level` (one of LEVELS) and above to `stream`, in place of the existing handlers."""
    handler = logging.StreamHandler(stream)
    handler.setFormatter(JsonFormatter(process) if log_format == "json" else LineFormatter(process))
    root = logging.getLogger()
    for old in root.handlers[:]:
        root.removeHandler(old)
    root.addHandler(handler)
    root.setLevel(level.upper())
    # The event loop reports every slow callback at debug level, which drowns everything else.
    logging.getLogger("asyncio").setLevel(max(logging.INFO, root.level))
    if log_format == "json":
        if isinstance(stream, NonBlockingOutput):
            stream.format_note = lambda text: in_log_format(text, "WARN")
        logging.captureWarnings(True)
        sys.excepthook = lambda _, error, trace: _log_uncaught("the process failed", error, trace)
        threading.excepthook = lambda one: _log_uncaught("a thread failed", one.exc_value, one.exc_traceback)
        sys.unraisablehook = lambda one: _log_uncaught(
            "an error was ignored", one.exc_value, one.exc_traceback
        )


def in_log_format(text: str, level: str) -> str:
    """Return lines that are written past the log: as they are, or as one object if the log is in JSON."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler.formatter, JsonFormatter):
            return (
                handler.format(
                    logging.LogRecord("odradek.node", KAFKA_LEVELS[level], "", 0, text.strip(), None, None)
                )
                + "\n"
            )
    return text


def _log_uncaught(text: str, error: BaseException | None, trace: TracebackType | None) -> None:
    logging.getLogger("odradek.node").error(text, exc_info=error and (type(error), error, trace))


def _time(record: logging.LogRecord) -> str:
    return f"{time.strftime('%Y-%m-%dT%H:%M:%S', time.gmtime(record.created))}.{int(record.msecs):03d}Z"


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
