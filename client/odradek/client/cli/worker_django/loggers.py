"""Keeps the worker's log and the program's loggers, which Django's LOGGING disables by default."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager


def keep_worker_logging(level: str, line_format: str) -> None:
    """Keep the worker's log if LOGGING has disabled it, or has no place for it. LOGGING may configure the logger
    `odradek`. Django must be set up."""
    if not sys.modules["django.conf"].settings.LOGGING:
        return
    for logger in _loggers():
        if logger.name.partition(".")[0] == "odradek":
            logger.disabled = False
    ours = logging.getLogger("odradek")
    if ours.handlers or ours.level != logging.NOTSET:
        return
    ours.setLevel(level)
    sample = ours.makeRecord(ours.name, logging.ERROR, __file__, 0, "", (), None)
    streams = [one for one in logging.root.handlers if isinstance(one, logging.StreamHandler)]
    if not any(one.filter(sample) for one in streams):
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter(line_format))
        ours.addHandler(handler)


@contextmanager
def keeping_loggers() -> Iterator[None]:
    """Enable the loggers again that the block has disabled."""
    enabled = [logger for logger in _loggers() if not logger.disabled]
    yield
    for logger in enabled:
        logger.disabled = False


def _loggers() -> list[logging.Logger]:
    return [one for one in list(logging.root.manager.loggerDict.values()) if isinstance(one, logging.Logger)]
