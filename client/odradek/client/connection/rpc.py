"""Describes the methods of the gRPC API, so that the client needs no generated stubs."""

from __future__ import annotations

from typing import Any, Generic, NamedTuple, Protocol, Self, TypeVar

from google.protobuf.message_factory import GetMessageClass


class GrpcResponse(Protocol):
    """A response of the API. Unlike `Message`, it can be the base of a narrower protocol, such as that of pages."""

    @classmethod
    def FromString(cls, data: bytes, /) -> Self: ...


ResponseT = TypeVar("ResponseT", bound=GrpcResponse)
_ResponseT_co = TypeVar("_ResponseT_co", covariant=True)


class GrpcRequest(Protocol[_ResponseT_co]):
    """A request, by the type of its response: a `GetTopicRequest` is a `GrpcRequest[GetTopicResponse]`."""

    DESCRIPTOR: Any

    def SerializeToString(self) -> bytes: ...

    def _response(self) -> _ResponseT_co:
        """Exists only for the type checker: `proto/tools/compile_protos.py` writes it into the `.pyi` files."""


class Rpc(NamedTuple, Generic[ResponseT]):
    """Describes a method of the gRPC API, such as "LogService/Metadata". `rpc_of` makes one."""

    name: str
    request: type[GrpcRequest[ResponseT]]
    response: type[ResponseT]

    @property
    def path(self) -> str:
        return f"/odradek.v1.{self.name}"


def rpc_of(request: type[GrpcRequest[ResponseT]]) -> Rpc[ResponseT]:
    """Find the method that takes this request. Each .proto file has one service, and `X` takes `XRequest`."""
    (service,) = request.DESCRIPTOR.file.services_by_name.values()
    method = service.methods_by_name[request.DESCRIPTOR.name.removesuffix("Request")]
    response: Any = GetMessageClass(method.output_type)
    return Rpc(f"{service.name}/{method.name}", request, response)
