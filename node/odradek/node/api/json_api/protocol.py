"""The headers and the errors of the Connect protocol's unary JSON.

Source: connectrpc.com/docs/protocol.
"""

from __future__ import annotations

import re
from base64 import b64encode
from http import HTTPStatus
from typing import Any

from google.rpc.status_pb2 import Status
from grpc import StatusCode
from starlette.requests import Request
from starlette.responses import Response

from odradek.node.api.grpc.refusal import StatusError, details, invalid
from odradek.node.api.http.bodies import media_type_of
from odradek.node.api.http.responses import JSON, http_status_of, json_response
from odradek.node.api.json_api.fields import FORMATS
from odradek.node.requests.router import after
from odradek.proto.kafka.errors import ErrorCode


class HttpRefusalError(StatusError):
    """Refuses a request that is no call of the protocol, with an HTTP status and headers of its own."""

    def __init__(self, http_status: HTTPStatus, message: str, **headers: str) -> None:
        super().__init__(StatusCode.UNIMPLEMENTED, ErrorCode.INVALID_REQUEST.name, message)
        self.http_status = http_status
        self.headers = {name.replace("_", "-"): value for name, value in headers.items()}


def check_form(request: Request) -> None:
    """Refuse all but a POST of plain JSON. A browser sends that type to another site only if that site agrees."""
    if request.method != "POST":
        raise HttpRefusalError(HTTPStatus.METHOD_NOT_ALLOWED, "use POST, with a body in JSON", allow="POST")
    if media_type_of(request) != JSON:
        message = f"send the header Content-Type: {JSON}"
        raise HttpRefusalError(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, message, accept_post=JSON)
    if request.headers.get("content-encoding", "identity").lower() != "identity":
        message = "send the request without compression: the only Content-Encoding is identity"
        raise HttpRefusalError(HTTPStatus.NOT_IMPLEMENTED, message, accept_encoding="identity")


def deadline_of(request: Request) -> float | None:
    if (text := request.headers.get("connect-timeout-ms")) is None:
        return None
    if not re.fullmatch("[0-9]{1,10}", text):
        raise invalid(f"Connect-Timeout-Ms {text!r}: give milliseconds, in at most 10 digits")
    return after(int(text) / 1000)


def format_of(request: Request) -> str:
    """Return the format that the client wants for the keys and values of the response."""
    if (wanted := request.query_params.get("format", "base64")) not in FORMATS:
        raise invalid(f"format {wanted[:100]!r}: give one of {', '.join(FORMATS)}")
    return wanted


def means_base64(request: Request) -> bool:
    """Return whether the client is known to write bytes in base64: it says so, or is a library for Connect."""
    return request.query_params.get("format") == "base64" or "connect-protocol-version" in request.headers


def error_response(refusal: StatusError) -> Response:
    """Build Connect's error. `reason`, `metadata` and `retryDelayMs` repeat its `details` in plain JSON."""
    error: dict[str, Any] = {"code": refusal.status.name.lower(), "message": refusal.message}
    error |= {"reason": refusal.reason, "metadata": refusal.metadata, "retryDelayMs": refusal.retry_delay_ms}
    error["details"] = [
        {"type": one.TypeName(), "value": b64encode(one.value).decode().rstrip("=")}
        for one in Status.FromString(details(refusal)).details
    ]
    response = json_response(error, http_status_of(refusal))
    if isinstance(refusal, HttpRefusalError):
        response.status_code = refusal.http_status
        response.headers.update(refusal.headers)
    if refusal.retry_delay_ms:
        response.headers["retry-after"] = str(-(-refusal.retry_delay_ms // 1000))
    return response
