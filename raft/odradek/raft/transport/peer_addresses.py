"""Chooses the address at which to dial a Raft peer: the configured one, the one that it announces, or its former one.

While an address changes, nodes have different `controller.quorum.voters`, so the first address at which the peer
answers is used. The handshake there shows whether it really is the peer. When two processes claim one node id, the
configured address is tried first, because the process there is the real node.
"""

from odradek.common.addresses import is_loopback, is_wildcard
from odradek.raft.ports import Address


class PeerAddresses:
    """Rotates through the possible addresses of one peer. `former` is from the previous `controller.quorum.voters`."""

    def __init__(self, configured: Address, former: Address | None = None) -> None:
        self.configured = configured
        self.former = former if former != configured else None
        self._told: Address | None = None
        self._is_tried = False
        self.current = configured
        """The address to dial next or, while the peer is connected, the one where it answered."""
        self.answered = configured

    def on_answer(self) -> None:
        self.answered = self.current

    def on_failure(self) -> None:
        """Move on to the next address, because the peer does not answer at the current one."""
        known = [one for one in (self.configured, self._told, self.former) if one is not None]
        following = known[known.index(self.current) + 1 :] if self.current in known else known
        self.current = following[0] if following else self.configured

    def start_over(self) -> None:
        self.current = self.configured

    def on_told(self, address: Address, *, is_connected: bool) -> bool:
        """Note the address that the peer announces, and return whether to dial it at once. That is tried only once
        after each connection, because the address may be wrong."""
        host, port = address
        if address != self._told and port and not is_useless(host, self.configured[0]):
            self._told, self._is_tried = address, False
        if is_connected:
            self._is_tried = False
        if is_connected or self._is_tried or self._told is None:
            return False
        self._is_tried = True
        before, self.current = self.current, self._told
        return before != self.current


def is_useless(host: str, configured: str) -> bool:
    """Whether the host that a peer announces is unusable: empty, a wildcard, or loopback for a remote peer."""
    return is_wildcard(host) or (is_loopback(host) and not is_loopback(configured))
