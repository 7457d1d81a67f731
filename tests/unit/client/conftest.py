import socket

import pytest


@pytest.fixture(scope="session")
def deaf():
    """host:port that refuses connections: it is taken, and nothing listens there."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{taken.getsockname()[1]}"
