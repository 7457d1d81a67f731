"""Finds the commands that undo `--keep-expired`, which lifts the limits of retention that old records exceed.

Each command gives a topic the setting back that it had: its own value, or none. Any other value could delete records
that the topic would have kept.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Set


def undoing_commands(
    settings: Mapping[str, Mapping[str, str]], lifted: Mapping[str, Set[str]]
) -> Iterator[str]:
    """Yield the commands in the order in which they must run.

    `settings` has what each restored topic has of its own if nothing is lifted, and `lifted` has the names of the
    lifted settings."""
    for topic, limits in lifted.items():
        # Without uploads, a local limit must equal the total one, so it can only come back after that.
        local = {name for name in limits if name.startswith("local.")}
        yield from _commands(topic, settings[topic], limits - local)
        yield from _commands(topic, settings[topic], local)


def _commands(topic: str, own: Mapping[str, str], limits: Set[str]) -> Iterator[str]:
    """Yield the commands after which the topic has these limits as in `own`."""
    if deleted := sorted(limits - own.keys()):
        yield shlex.join(["odradek", "config", "delete", f"topic:{topic}", *deleted])
    if values := [f"{name}={own[name]}" for name in sorted(limits & own.keys())]:
        yield shlex.join(["odradek", "config", "set", f"topic:{topic}", *values])
