"""Where a peer may listen: as `controller.quorum.voters` says, as the peer says itself, or as the setting said before.

Decides which address is dialled next. While an address changes, some nodes have the new setting and some the old one,
so the first address at which the peer answers counts. What a peer says of itself is only tried: the greeting there
tells who answers. Invariant: after `start_over` the setting's address comes first, because it tells a node from an
impostor (`greeting`).
"""

from ipaddress import ip_address

from odradek.raft.ports import Address


class PeerAddresses:
    """`configured`: by the setting. `former`: by the setting before it changed."""

    def __init__(self, configured: Address, former: Address | None = None) -> None:
        self.configured = configured
        self.former = former if former != configured else None
        self._told: Address | None = None
        self._is_tried = False
        self.current = configured
        """Dialled now or next; while the peer is connected, where it answered."""
        self.answered = configured
        """Where the peer answered last."""

    def on_answer(self) -> None:
        """The peer answers at the current address."""
        self.answered = self.current

    def on_failure(self) -> None:
        """The peer does not answer at the current address."""
        known = [one for one in (self.configured, self._told, self.former) if one is not None]
        following = known[known.index(self.current) + 1 :] if self.current in known else known
        self.current = following[0] if following else self.configured

    def start_over(self) -> None:
        self.current = self.configured

    def on_told(self, address: Address, *, is_connected: bool) -> bool:
        """The peer says that it listens there. True if it is to be dialled there at once: that is tried once after each
        connection, because what the peer says may be wrong."""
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
    """It means another machine here than at the peer, or none."""
    return not host or _is_unspecified(host) or (_is_loopback(host) and not _is_loopback(configured))


def _is_unspecified(host: str) -> bool:
    try:
        return ip_address(host).is_unspecified
    except ValueError:
        return False


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower() == "localhost"
