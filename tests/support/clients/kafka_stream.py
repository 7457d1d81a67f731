"""A Kafka connection on asyncio's streams, for tests whose node shares their event loop."""

import asyncio
from contextlib import suppress

from odradek.common.addresses import split_address
from odradek.common.slices import finish
from odradek.proto.kafka.api import response_class
from odradek.proto.kafka.codec import decode_exactly
from odradek.proto.kafka.headers import (
    RequestHeader,
    decode_response_header,
    encode_request_frame,
    response_frame_steps,
)


class KafkaStream:
    def __init__(self, reader, writer):
        self.reader = reader
        self.writer = writer
        self._sent = 0

    @classmethod
    async def open(cls, address):
        return cls(*await asyncio.open_connection(*split_address(address)))

    def close(self):
        self.writer.close()

    async def ask(self, request, version=1):
        """Returns the response, or None if the node has closed the connection."""
        (header,) = self.write([request], version)
        return await self.response(header)

    def write(self, requests, version=1):
        """Sends the requests in one piece, and returns their headers."""
        headers, pieces = [], []
        for request in requests:
            self._sent += 1
            headers.append(RequestHeader(request.INFO.key, version, self._sent, "test"))
            pieces += encode_request_frame(headers[-1], request)
        self.writer.write(b"".join(pieces))
        return headers

    async def response(self, header):
        """Reads the next response, which must be to the request with this header."""
        if (frame := await self.read()) is None:
            return None
        correlation_id, position = decode_response_header(frame, header.api_key, header.api_version)
        assert correlation_id == header.correlation_id
        return decode_exactly(response_class(header.api_key), header.api_version, frame, position)

    async def read(self):
        """Returns the next frame, or None if the node has closed the connection."""
        with suppress(asyncio.IncompleteReadError, ConnectionResetError):
            async with asyncio.timeout(20):
                return await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4)))


def encode_response_frame(correlation_id, key, version, message):
    return finish(response_frame_steps(correlation_id, key, version, message))
