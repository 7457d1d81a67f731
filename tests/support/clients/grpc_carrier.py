"""A gRPC channel that calls the methods of `odradek.v1` by name, and the exception for a refused call."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import grpc
import grpc.aio
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from odradek.node.api.grpc.refusal import DETAILS_KEY

TIMEOUT_S = 20


class Refused(Exception):
    """A call that ended with a status other than OK."""

    def __init__(self, status: str, reason: str, message: str, metadata: Mapping[str, str]) -> None:
        super().__init__(f"{status} {reason}: {message}")
        self.status = status
        self.reason = reason
        self.message = message
        self.metadata = dict(metadata)

    @classmethod
    def of(cls, error: grpc.aio.AioRpcError) -> Refused:
        """From the details that the server sent; reason "" where there are none."""
        reason, metadata = "", {}
        for key, value in error.trailing_metadata() or ():
            if key == DETAILS_KEY:
                assert isinstance(value, bytes)
                status = Status.FromString(value)
                info = ErrorInfo()
                if status.details and status.details[0].Unpack(info):
                    assert info.domain == "odradek.dev"
                    reason, metadata = info.reason, dict(info.metadata)
        return cls(error.code().name, reason, error.details() or "", metadata)


class GrpcCarrier:
    name = "grpc"

    def __init__(self, address: str, client_id: str | None = None) -> None:
        self.channel = grpc.aio.insecure_channel(
            address, options=[("grpc.use_local_subchannel_pool", 1), ("grpc.max_send_message_length", -1)]
        )
        self.metadata = () if client_id is None else (("client-id", client_id),)

    async def call(self, path: str, request: Message, answer: type[Any], timeout_s=TIMEOUT_S) -> Any:
        """`path` is "Service/Method". Raises Refused."""
        ask: Any = self.channel.unary_unary(
            f"/odradek.v1.{path}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=answer.FromString,
        )
        try:
            return await ask(request, timeout=timeout_s, metadata=self.metadata)
        except grpc.aio.AioRpcError as error:
            raise Refused.of(error) from None

    async def close(self) -> None:
        await self.channel.close()
