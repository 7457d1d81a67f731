"""Defines the errors of the management API, and translates those of AMQP and of the HTTP API into them. Pure."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from odradek.node.amqp.errors import AmqpError, ReplyCode

_NAMES: Final = {
    HTTPStatus.BAD_REQUEST: "bad_request",
    HTTPStatus.UNAUTHORIZED: "not_authorized",
    HTTPStatus.FORBIDDEN: "forbidden",
    HTTPStatus.NOT_FOUND: "not_found",
    HTTPStatus.METHOD_NOT_ALLOWED: "method_not_allowed",
    HTTPStatus.UNSUPPORTED_MEDIA_TYPE: "unsupported_media_type",
    HTTPStatus.TOO_MANY_REQUESTS: "too_many_requests",
    HTTPStatus.SERVICE_UNAVAILABLE: "service_unavailable",
}


class ManagementError(Exception):
    """Refuses a request. The response has `name` in its field `error`, and `reason` for people."""

    def __init__(self, status: HTTPStatus, reason: str, *, name: str = "", allowed_methods: str = "") -> None:
        super().__init__(reason)
        self.status = status
        self.reason = reason
        self.name = name or _NAMES.get(status, "internal_server_error")
        self.allowed_methods = allowed_methods


def bad_request(reason: str) -> ManagementError:
    return ManagementError(HTTPStatus.BAD_REQUEST, reason)


def missing(reason: str = "Not Found") -> ManagementError:
    """Return the error for a path that names nothing. Some clients compare RabbitMQ's words."""
    return ManagementError(HTTPStatus.NOT_FOUND, reason, name="Object Not Found")


def not_permitted(reason: str) -> ManagementError:
    """Return the error for a missing permission, which RabbitMQ spells otherwise than that for a failed login."""
    return ManagementError(HTTPStatus.UNAUTHORIZED, reason, name="not_authorised")


def unavailable(reason: str) -> ManagementError:
    return ManagementError(HTTPStatus.SERVICE_UNAVAILABLE, reason)


def of_amqp(error: AmqpError) -> ManagementError:
    reason = str(error).removeprefix(f"{error.code.name} - ")
    if error.code is ReplyCode.ACCESS_REFUSED:
        return not_permitted(reason)
    if error.code is ReplyCode.NOT_FOUND:
        return ManagementError(HTTPStatus.NOT_FOUND, reason)
    if error.code is ReplyCode.CONNECTION_FORCED:
        return unavailable(reason)
    return bad_request(reason)
