"""Derives the node, the ports and the data folder of a process of `odradek start --processes` from its id.

The harness calls a whole machine a node. Its first process has the node's id, ports and folder. The cluster sees each
further process as a broker of its own, such as 1001 and 2001 on node 1.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

_ID_STEP: Final = 1000
_PORT_STEP: Final = 10


def ids_on(node: int, processes: int) -> tuple[int, ...]:
    return tuple(node + number * _ID_STEP for number in range(processes))


def node_of(process: int) -> int:
    return process % _ID_STEP


def port_of(process: int, first_port: int) -> int:
    """Return the port of a process's listener, given the port that the first process has for it."""
    return first_port + process // _ID_STEP * _PORT_STEP


def data_of(process: int, data: Path) -> Path:
    """Return the log directory of a process, given that of its node."""
    return data if process == node_of(process) else data / f"node{process}"
