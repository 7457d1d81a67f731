"""Defines AMQP's reply codes, and the error that closes a channel or a connection with one."""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from odradek.node.queues.errors import ErrorKind, QueueError


class ReplyCode(IntEnum):
    """The reply codes of AMQP 0-9-1 that a node sends."""

    NO_ROUTE = 312
    CONNECTION_FORCED = 320
    ACCESS_REFUSED = 403
    NOT_FOUND = 404
    RESOURCE_LOCKED = 405
    PRECONDITION_FAILED = 406
    FRAME_ERROR = 501
    SYNTAX_ERROR = 502
    COMMAND_INVALID = 503
    CHANNEL_ERROR = 504
    UNEXPECTED_FRAME = 505
    RESOURCE_ERROR = 506
    NOT_ALLOWED = 530
    NOT_IMPLEMENTED = 540
    INTERNAL_ERROR = 541


class AmqpError(Exception):
    """Refuses a method. The codes from 400 to 499 close its channel, and all others the connection."""

    def __init__(self, code: ReplyCode, text: str) -> None:
        super().__init__(f"{code.name} - {text}")
        self.code = code
        self.ends_connection = code // 100 != 4


_CODES: Final = {
    ErrorKind.UNAVAILABLE: ReplyCode.CONNECTION_FORCED,
    ErrorKind.NOT_FOUND: ReplyCode.NOT_FOUND,
    ErrorKind.IN_USE: ReplyCode.ACCESS_REFUSED,
    ErrorKind.REFUSED: ReplyCode.PRECONDITION_FAILED,
}


def translated(error: QueueError) -> AmqpError:
    return AmqpError(_CODES[error.kind], str(error))


def precondition_failed(text: str) -> AmqpError:
    return AmqpError(ReplyCode.PRECONDITION_FAILED, text)


def unavailable(text: str) -> AmqpError:
    """Return the error for a fault of the cluster. After its code, clients connect again and repeat their call."""
    return AmqpError(ReplyCode.CONNECTION_FORCED, text)


def named(kind: str, name: str, vhost: str) -> str:
    """Name a queue or an exchange as RabbitMQ does, because programs search its texts."""
    return f"{kind} '{name}' in vhost '{vhost}'"


def not_found(kind: str, name: str, vhost: str) -> AmqpError:
    return AmqpError(ReplyCode.NOT_FOUND, f"no {named(kind, name, vhost)}")
