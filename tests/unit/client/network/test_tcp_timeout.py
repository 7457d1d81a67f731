"""The search for the client's sockets leaves the application's own descriptors as they are."""

import subprocess
import sys

import pytest

from odradek.client.network import tcp_timeout

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has TCP_USER_TIMEOUT")

_TAKE_LOCK = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
_WITH_GEVENT_SOCKETS = """
import os, socket
from gevent import monkey

own = socket.socket()
monkey.patch_socket()
from odradek.client.network import tcp_timeout

tcp_timeout._shorten_all()
assert os.get_blocking(own.fileno())
"""


def test_a_file_that_gets_the_number_of_a_closed_socket_keeps_its_lock(tmp_path, monkeypatch):
    import fcntl

    with open(tmp_path / "database", "w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        outdated = [(file.fileno(), option_ms) for option_ms in tcp_timeout.OPTION_MS.values()]
        monkeypatch.setattr(tcp_timeout, "client_sockets", lambda: outdated)
        tcp_timeout._shorten_all()
        other = subprocess.run(
            [sys.executable, "-c", _TAKE_LOCK, file.name], capture_output=True, check=False
        )
    assert b"BlockingIOError" in other.stderr


@pytest.mark.ci
def test_a_blocking_socket_stays_so_where_gevent_has_replaced_only_the_class_of_sockets():
    subprocess.run([sys.executable, "-c", _WITH_GEVENT_SOCKETS], check=True)
