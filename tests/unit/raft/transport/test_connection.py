import asyncio
import socket

from odradek.raft.transport.connection import ConnectionEnd, SocketConnection
from odradek.raft.transport.limits import TransportLimits


async def test_a_connection_that_is_closed_before_it_has_its_socket_closes_that_socket():
    """asyncio calls `connection_made` one turn after the accept, and a shutdown can come between the two."""
    connection = SocketConnection(memoryview(bytearray(1 << 20)), TransportLimits(), is_caller=False)
    connection.close(ConnectionEnd("it is shutting down"))
    loop = asyncio.get_running_loop()
    accepted, caller = socket.socketpair()
    with caller:
        caller.setblocking(False)
        await loop.connect_accepted_socket(lambda: connection, accepted)
        assert await loop.sock_recv(caller, 1) == b""
