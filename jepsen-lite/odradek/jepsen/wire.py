"""Sends Kafka requests on a blocking socket, without a client library and so without hidden retries."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import socket
import ssl
import time
from base64 import b64decode, b64encode
from functools import cache
from typing import Final, TypeVar

from odradek.jepsen.logins import MECHANISM, Login
from odradek.proto.kafka.api import response_class
from odradek.proto.kafka.codec import DecodeError, decode
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.messages.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from odradek.proto.kafka.schema import Message

ITERATIONS: Final = 4096
_CLIENT_ID: Final = "jepsen"
_FRAME_BYTES_MAX: Final = 64 << 20
M = TypeVar("M", bound=Message)


class LoginRefused(ConnectionError):
    """The node says that the password is wrong."""


@cache
def tls_context(ca: str) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca)


@cache
def salted(password: str, salt: bytes, iterations: int = ITERATIONS) -> bytes:
    return hashlib.pbkdf2_hmac("sha512", password.encode(), salt, iterations)


class Wire:
    """A connection to one node, usable as a context manager. All its calls share one deadline, `timeout_s`.

    Its methods raise OSError (TimeoutError included) when there is no answer, and when it cannot be read.
    """

    def __init__(self, timeout_s: float) -> None:
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        self._deadline = time.monotonic() + timeout_s

    def __enter__(self) -> Wire:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._socket.close()

    def renew(self, timeout_s: float) -> None:
        """Move the deadline to `timeout_s` from now."""
        self._deadline = time.monotonic() + timeout_s

    def connect(self, address: tuple[str, int], ca: str, login: Login, within_s: float = 60.0) -> None:
        """Connect over TCP within `within_s`. If `ca` is given, use TLS and log in, which may raise LoginRefused."""
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.settimeout(min(within_s, self._left_s()))
        self._socket.connect(address)
        if ca:
            self._socket.settimeout(self._left_s())
            self._socket = tls_context(ca).wrap_socket(self._socket, server_hostname=address[0])
            self._log_in(login)

    def ask(self, message: Message, version: int, expected: type[M]) -> M:
        key = message.INFO.key
        assert key is not None and expected is response_class(key), (
            f"{expected.__name__} is no answer to {message}"
        )
        self._socket.settimeout(self._left_s())
        self._socket.sendall(
            b"".join(encode_request_frame(RequestHeader(key, version, 1, _CLIENT_ID), message))
        )
        size = int.from_bytes(self._exactly(4), signed=True)
        if not 4 <= size <= _FRAME_BYTES_MAX:
            raise ConnectionError(f"a frame of {size} bytes")
        frame = self._exactly(size)
        try:
            correlation_id, position = decode_response_header(frame, key, version)
            if correlation_id != 1:
                raise ConnectionError(f"the answer to request {correlation_id}")
            return decode(expected, version, frame, position)
        except DecodeError as error:
            raise ConnectionError(str(error)) from None

    def is_closed_within(self, seconds: float) -> bool:
        """Wait for the node to close the connection, and return whether it did in time."""
        self._socket.settimeout(seconds)
        try:
            return not self._socket.recv(1)
        except OSError as error:
            return not isinstance(error, TimeoutError)

    def _log_in(self, login: Login) -> None:
        """Log in with SCRAM (RFC 5802). The server's signature is not checked, because TLS has authenticated it."""
        self.ask(SaslHandshakeRequest(mechanism=MECHANISM), 1, SaslHandshakeResponse)
        first = f"n={login.user},r={secrets.token_hex(16)}"
        challenge = self._authenticate(f"n,,{first}")
        told = dict(part.split("=", 1) for part in challenge.split(","))
        key = hmac.digest(
            salted(login.password, b64decode(told["s"]), int(told["i"])), b"Client Key", "sha512"
        )
        final = f"c=biws,r={told['r']}"
        signature = hmac.digest(
            hashlib.sha512(key).digest(), f"{first},{challenge},{final}".encode(), "sha512"
        )
        proof = bytes(one ^ other for one, other in zip(key, signature))
        self._authenticate(f"{final},p={b64encode(proof).decode()}")

    def _authenticate(self, message: str) -> str:
        answer = self.ask(SaslAuthenticateRequest(auth_bytes=message.encode()), 2, SaslAuthenticateResponse)
        if answer.error_code:
            is_refused = answer.error_code == ErrorCode.SASL_AUTHENTICATION_FAILED
            raise (LoginRefused if is_refused else ConnectionError)(answer.error_message)
        return bytes(answer.auth_bytes).decode()

    def _left_s(self) -> float:
        left = self._deadline - time.monotonic()
        if left <= 0:
            raise TimeoutError("no answer in time")
        return left

    def _exactly(self, size: int) -> bytes:
        received = bytearray()
        while len(received) < size:
            self._socket.settimeout(self._left_s())
            chunk = self._socket.recv(size - len(received))
            if not chunk:
                raise ConnectionError(f"closed after {len(received)} of {size} bytes")
            received += chunk
        return bytes(received)
