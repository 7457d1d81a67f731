"""Finds uncaught exceptions and failed assertions in the logs of the nodes.

They make a run invalid even if its history is clean. Jepsen scans Redpanda's logs in the same way.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from odradek.jepsen.checkers.anomaly import Anomaly

#: A line that begins a crash, in Python or Java.
_CRASH = re.compile(
    r"Traceback \(most recent call last\)|AssertionError|Task exception was never retrieved"
    r"|Exception in callback|java\.lang\.(IllegalStateException|AssertionError|NullPointerException)"
    r"|Fatal Python error|Segmentation fault|OutOfMemory"
)
_AROUND = 25
_MOST = 20


def crashes(node: int, lines: Iterable[str], allowed: Iterable[str] = ()) -> list[Anomaly]:
    """Return a `server-crash` for each of the first 20 crashes in a node's log.

    A crash is ignored if its last line, the exception, matches a pattern in `allowed`. Injected faults such as a
    failing disk are logged with a traceback.
    """
    patterns = [re.compile(pattern) for pattern in allowed]
    found: list[Anomaly] = []
    count = 0
    for place in _places(list(lines)):
        if any(pattern.search(place[-1]) for pattern in patterns):
            continue
        count += 1
        if count <= _MOST:
            data = {"node": node, "log": "\n".join(place)}
            found.append(Anomaly("server-crash", f"node {node}: {place[-1][:200]}", data=data))
    return counted(found, count)


def counted(found: list[Anomaly], count: int) -> list[Anomaly]:
    """Return `found`, with the total `count` in its last anomaly's data ("of") if some were dropped."""
    if count > len(found) > 0:
        found[-1] = found[-1]._replace(data={**found[-1].data, "of": count})
    return found


def _places(lines: list[str]) -> Iterator[list[str]]:
    number = 0
    while number < len(lines):
        if _CRASH.search(lines[number]):
            end = number + 1
            while end < len(lines) and end - number < 200 and _belongs(lines[end]):
                end += 1
            place = [line.rstrip("\n") for line in lines[number : end + 1]]
            yield place[:_AROUND] + place[-3:] if len(place) > _AROUND + 3 else place
            number = end
        number += 1


def _belongs(line: str) -> bool:
    """Return whether the line continues a traceback: it is indented or empty, or begins a chained traceback."""
    return line.startswith((" ", "\t")) or not line.strip() or "Traceback" in line
