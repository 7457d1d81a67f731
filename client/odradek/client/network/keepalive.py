"""The keepalive of the client's connections, which reveals a node that has fallen silent.

While a connection has a call or a stream, gRPC pings the node after each second in which nothing has arrived. gRPC's
own threads send and answer pings, so a busy event loop delays none. Two timeouts end the connection:

* The TCP timeout, if the node's kernel acknowledges no bytes: the machine or the path is gone. It needs Linux, and
  `tcp_timeout` sets it. The kernel also applies it to a connection attempt, and to a full receive window.
* The ping timeout, if the node's process does not answer. It alone applies behind a proxy, and on other systems.

An idle connection is not pinged. Its next request starts the TCP timeout, and the node's pings keep it in a NAT.
"""

from __future__ import annotations

import re
from typing import Final

from odradek.client.network.tcp_timeout import OPTION_MS, PATIENT_TCP_TIMEOUT_MS, TCP_TIMEOUT_MS

PING_INTERVAL_MS: Final = 1_000
PING_TIMEOUT_MS: Final = 6_000
"""A node may pause for this long. The cluster fences it at about the same time."""
PATIENCE_S: Final = 10.0
"""For this long after a TCP timeout, a new connection to the address gets the patient timeout."""
_SLOWDOWN: Final = 8
"""Three such steps lead beyond five minutes, the shortest interval that a gRPC server accepts by default."""
_PING_INTERVAL_MAX_MS: Final = PING_INTERVAL_MS * _SLOWDOWN**3

_TIMED_OUT: Final = re.compile("(Connection|Operation) timed out")
_TOO_MANY_PINGS: Final = re.compile("too.many.pings", re.IGNORECASE)


class Keepalive:
    """Chooses the keepalive options of the next connection to one address, from how the earlier ones have ended."""

    def __init__(self) -> None:
        self._ping_interval_ms = PING_INTERVAL_MS
        self._are_pings_refused = False
        self._patient_until_s = 0.0

    def next_options(self, now_s: float) -> tuple[tuple[str, int], ...]:
        if self._are_pings_refused:  # gRPC slows down by itself only within one channel
            self._are_pings_refused = False
            self._ping_interval_ms = min(_PING_INTERVAL_MAX_MS, self._ping_interval_ms * _SLOWDOWN)
        is_patient = now_s < self._patient_until_s
        return (
            ("grpc.keepalive_time_ms", self._ping_interval_ms),
            (
                "grpc.keepalive_timeout_ms",
                OPTION_MS[PATIENT_TCP_TIMEOUT_MS if is_patient else TCP_TIMEOUT_MS],
            ),
            ("grpc.http2.ping_timeout_ms", PING_TIMEOUT_MS),
            # By default gRPC stops pinging when it has no data to send.
            ("grpc.http2.max_pings_without_data", 0),
        )

    def on_broken(self, cause: str, now_s: float) -> None:
        """Note gRPC's message for a connection that has ended. If the node accepts the next, the path was at fault."""
        if _TOO_MANY_PINGS.search(cause):
            self._are_pings_refused = True
        elif _TIMED_OUT.search(cause):
            self._patient_until_s = now_s + PATIENCE_S

    def on_attempt_failed(self, cause: str, now_s: float, *, do_others_answer: bool) -> None:
        """Note why a connection attempt has failed. If no other node answers either, the client's path may be slow."""
        is_path_suspect = _TIMED_OUT.search(cause) and not do_others_answer
        self._patient_until_s = now_s + PATIENCE_S if is_path_suspect else 0.0
