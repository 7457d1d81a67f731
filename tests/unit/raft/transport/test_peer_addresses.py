import pytest

from odradek.raft.transport.peer_addresses import PeerAddresses

NOW, BEFORE, TOLD = ("10.0.0.2", 9093), ("10.0.0.9", 9093), ("node2.new", 9093)


def dialled(addresses, times):
    found = []
    for _ in range(times):
        found.append(addresses.current)
        addresses.on_failure()
    return found


def test_all_that_is_known_is_dialled_in_turn():
    addresses = PeerAddresses(NOW, BEFORE)
    assert addresses.on_told(TOLD, is_connected=False)
    assert dialled(addresses, 4) == [TOLD, BEFORE, NOW, TOLD]
    addresses.start_over()
    assert addresses.current == NOW


def test_what_the_peer_says_comes_first_once_after_each_connection():
    addresses = PeerAddresses(NOW)
    assert addresses.on_told(TOLD, is_connected=False)
    addresses.on_failure()
    assert not addresses.on_told(TOLD, is_connected=False), "it may be wrong"
    assert addresses.current == NOW
    assert not addresses.on_told(TOLD, is_connected=True)
    assert addresses.on_told(TOLD, is_connected=False)


def test_an_address_that_is_forgotten_while_it_is_dialled():
    addresses = PeerAddresses(NOW)
    addresses.on_told(TOLD, is_connected=False)
    addresses.on_told(BEFORE, is_connected=True)
    assert dialled(addresses, 3) == [TOLD, NOW, BEFORE]


@pytest.mark.parametrize(
    "host", ["", "0.0.0.0", "::", "127.0.0.1", "127.1.2.3", "::1", "localhost", "LOCALHOST"]
)
def test_what_means_another_machine_here_is_not_dialled(host):
    addresses = PeerAddresses(NOW)
    assert not addresses.on_told((host, 9093), is_connected=False)
    assert dialled(addresses, 2) == [NOW, NOW]


def test_a_loopback_address_counts_beside_another_one():
    addresses = PeerAddresses(("localhost", 9093))
    assert addresses.on_told(("127.0.0.1", 9094), is_connected=False)
    assert not addresses.on_told(("127.0.0.1", 0), is_connected=False), "a peer that does not know its port"


def test_where_the_peer_answered_is_kept_while_others_are_dialled():
    addresses = PeerAddresses(NOW, BEFORE)
    addresses.on_failure()
    addresses.on_answer()
    addresses.on_failure()
    assert (addresses.answered, addresses.current) == (BEFORE, NOW)
