"""When a link writes to its socket."""

import asyncio
from unittest.mock import Mock

from odradek.node.net.link import Link


async def test_a_short_message_is_written_at_once_unless_other_frames_wait_or_many_come():
    socket = Mock(is_closing=lambda: False, get_extra_info=lambda _: None)
    link = Link()
    link.connection_made(socket)
    link.open_stream(asyncio.BufferedProtocol())
    (stream,) = link.streams.values()

    stream.write(b"behind the opening")
    socket.write.assert_not_called()
    await asyncio.sleep(0)
    assert socket.write.call_args.args[0].endswith(b"behind the opening")

    stream.write(b"alone")
    assert socket.write.call_args.args[0].endswith(b"alone")

    for _ in range(1000):
        stream.write(b"burst")
    await asyncio.sleep(0)
    assert socket.write.call_count <= 10
    assert sum(call.args[0].count(b"burst") for call in socket.write.call_args_list) == 1000

    socket.reset_mock()
    link.pause_writing()
    stream.write(b"for a full socket")
    await asyncio.sleep(0)
    socket.write.assert_not_called()
