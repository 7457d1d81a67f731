"""Kafka, gRPC and HTTP calls on a `Stage`. Each raises `Refused` if any part of its response has an error."""

import asyncio
import json
from dataclasses import replace
from types import GeneratorType
from typing import Any

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from tests.sim.amqp.staged_management import StagedManagementApi
from tests.sim.settings.stage import Stage

from odradek.common.slices import finish, run
from odradek.node.api.grpc.methods import GrpcCall, MethodType
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.http_apis import HttpApis
from odradek.node.api.json_api.calls import all_rpcs
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.api import ApiKey, versions
from odradek.proto.kafka.codec import encode_to_bytes
from odradek.proto.kafka.error_responses import error_field, with_errors
from odradek.proto.kafka.errors import ErrorCode

RPCS = {rpc.method.name: rpc for rpc in all_rpcs().values()}
_CLIENT = RequestContext("test", "User:ANONYMOUS", "GRPC", "localhost", 0, "test", "127.0.0.1")
_ERRORS = frozenset(ErrorCode) - {ErrorCode.NONE}
_STREAM_S = 1.0


class Refused(Exception):
    """`reason` is the name of a Kafka error, or the registry's error code."""

    def __init__(self, reason: str, message: object = "") -> None:
        super().__init__(f"{reason}: {message}")
        self.reason = reason


class _Stream:
    """The client's end of a gRPC stream, which it half-closes a while after its last request."""

    def __init__(self, requests: list[Message]) -> None:
        self._requests = requests
        self.responses: list[Any] = []

    async def read(self) -> Message | None:
        if self._requests:
            return self._requests.pop(0)
        await asyncio.sleep(_STREAM_S)
        return None

    async def write(self, response: Any) -> None:
        self.responses.append(response)


class Clients:
    """The clients of node 1. `used` has the APIs that they have called, and `received` the bytes of all responses.

    All are anonymous, except that gRPC calls are those of `user`."""

    def __init__(self, stage: Stage, user: str = "ANONYMOUS") -> None:
        self.stage = stage
        self.node: Node = stage.node.broker._node
        self.used: set[str] = set()
        self.received = bytearray()
        self._context = replace(_CLIENT, principal=f"User:{user}")
        self.apis = self.run(self._new_apis())
        self._management = StagedManagementApi(stage)

    async def _new_apis(self) -> HttpApis:
        return HttpApis(self.node, lambda: True)

    def run(self, coroutine: Any) -> Any:
        task = self.stage.node.machine.loop.create_task(coroutine)
        self.stage.until(task.done)
        return task.result()

    def kafka(self, api: str, version: int | None = None, **fields: Any) -> Any:
        self.used.add(api)
        response = self.stage.ask(api, version, **fields)
        self.received += encode_to_bytes(response, version or versions(ApiKey[api])[1])
        for part in finish(with_errors(response, _ERRORS)):
            error = ErrorCode(getattr(part, error_field(type(part))))
            raise Refused(error.name, getattr(part, "error_message", ""))
        return response

    def new_call(self) -> GrpcCall:
        return GrpcCall(self.node, self._context)

    def grpc(self, name: str, /, *requests: dict[str, Any], **fields: Any) -> Any:
        """Return the response to `fields`, or the responses to a stream of `requests`."""
        self.used.add(name)
        method, descriptor = RPCS[name]
        request_of = GetMessageClass(descriptor.input_type)
        response_of = GetMessageClass(descriptor.output_type)
        stream = _Stream([request_of(**one) for one in requests])

        async def call() -> Any:
            is_unary = method.type is MethodType.UNARY
            argument = method.parse(request_of(**fields).SerializeToString()) if is_unary else stream
            return await method.call(self.new_call(), await _parsed(argument))

        try:
            last = self.run(call())
        except StatusError as refusal:
            raise Refused(refusal.reason, refusal.message) from None
        answers = [*stream.responses, *([] if last is None else [last])]
        responses = [
            one if isinstance(one, Message) else response_of.FromString(bytes(one)) for one in answers
        ]
        for response in responses:
            self.received += response.SerializeToString()
            _check_parts(response)
        return responses if requests else responses[0]

    def http(self, route: str, body: object = None, **parts: object) -> Any:
        """`route` is a method and a path, whose parts in capitals get the values of `parts`."""
        self.used.add(route)
        verb, path = route.rstrip("?").split(" ")
        for name, value in parts.items():
            path = path.replace(name, str(value))
        scope = {
            "type": "http",
            "method": verb,
            "path": path,
            "raw_path": path.encode(),
            "query_string": b"",
            "headers": [(b"host", b"localhost"), (b"content-type", b"application/json")],
            "server": ("127.0.0.1", 80),
            "client": ("127.0.0.1", 1),
            "state": {"certificate": None, "peer_host": "127.0.0.1"},
        }
        arriving = [{"type": "http.request", "body": b"" if body is None else json.dumps(body).encode()}]
        sent: list[dict[str, Any]] = []

        async def receive() -> dict[str, Any]:
            return arriving.pop() if arriving else await asyncio.Future()

        async def send(message: dict[str, Any]) -> None:
            sent.append(message)

        self.run(self.apis(scope, receive, send))
        content = b"".join(one.get("body", b"") for one in sent)
        self.received += content
        answer = json.loads(content)
        if sent[0]["status"] != 200:
            raise Refused(str(answer.get("error_code") or answer["reason"]), answer["message"])
        return answer

    def manage(self, route: str, body: object = None, **parts: str) -> None:
        """Like `http`, for the management API. The virtual host is the default one."""
        self.used.add(route)
        verb, path = route.split(" /api/")
        values = {"VHOST": "%2F"} | parts
        path = "/".join(values.get(name, name) for name in path.split("/"))
        answer = self._management.ask(f"{verb} {path}", body)
        self.received += answer.body
        if answer.status >= 300:
            raise Refused(answer.json["error"], answer.json["reason"])


async def parse_here(_worker: object, function: Any, *arguments: Any) -> Any:
    """Replaces `SchemaWorker.run`, because a simulated node has no child processes."""
    return function(*arguments)


async def _parsed(request: Any) -> Any:
    return await run(request) if isinstance(request, GeneratorType) else request


def _check_parts(message: Message) -> None:
    for field, value in message.ListFields():
        if field.name == "error":
            raise Refused(value.reason, value.message)
        if field.is_repeated and field.message_type and not field.message_type.GetOptions().map_entry:
            for part in value:
                _check_parts(part)
