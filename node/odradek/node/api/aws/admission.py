"""Identifies the client of a request, before anything in its body is parsed.

On a listener with SASL, each request must be signed with an access key (`security/authentication/access_keys`), and
runs as that key's user. Any other listener ignores the signature: its client is the certificate's, or anonymous.

Signatures go by the machine's clock. The node's may be ahead, because a test broker skips time and its clients do not.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

from odradek.common.clock import wall_ms
from odradek.node.api.aws.messages import HttpRequest
from odradek.node.api.aws.signature import ALGORITHM, MISMATCH, Signature, is_signed_with, read_signature
from odradek.node.aws.errors import SERVICE_UNAVAILABLE, AwsError, AwsErrorType
from odradek.node.config.listeners import AWS_LISTENER
from odradek.node.metadata.tables import AccessKeyRecord
from odradek.node.node import Node
from odradek.node.requests.context import RequestContext
from odradek.node.security.authentication import access_keys
from odradek.node.security.authentication.sasl import Login, LoginError, TryLaterError

_UNKNOWN_KEY: Final = AwsErrorType("UnrecognizedClientException", "InvalidClientTokenId", 403)
_INVALID_TOKEN: Final = "The security token included in the request is invalid."
_HASHED_AT_ONCE: Final = 512 * 1024
"""The bytes of a body that are hashed in one turn of the event loop."""


@dataclass(slots=True)
class AwsPeer:
    """What a connection knows about its client."""

    context: RequestContext
    """Its principal is that of the last valid signature, or of the client's certificate, or else anonymous."""
    uses_tls: bool
    needs_signature: bool
    """Whether the listener has logins."""
    id_prefix: str
    """The random part of its request ids, which have the form of UUIDs."""
    requests: int = 0

    def next_request_id(self) -> str:
        self.requests += 1
        return f"{self.id_prefix}{self.requests:012x}"


def new_id_prefix(node: Node) -> str:
    digits = node.random.randbytes(10).hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:]}-"


def may_be_admitted(node: Node, request: HttpRequest) -> bool:
    """Whether the head of a request has a signature of a key that this node knows."""
    try:
        return read_signature(request, wall_ms() / 1000).key_id in node.image.access_keys
    except AwsError:
        return False


async def log_in(node: Node, peer: AwsPeer, request: HttpRequest) -> AccessKeyRecord:
    """Check a request's signature, make `peer` its user, and return its key. Raises AwsError after a delay."""
    host = peer.context.client_host
    user = ""
    try:
        signature = read_signature(request, wall_ms() / 1000)
        key = await _find_key(node, signature.key_id)
        user = key.user
        await _verify(node, key, signature, request)
    except AwsError as error:
        kind = LoginError if error.type.is_senders_fault else TryLaterError
        await node.authenticator.fail(AWS_LISTENER, ALGORITHM, host, kind(error.message, user=user))
        raise
    login = Login(f"User:{user}")
    node.authenticator.succeed_call(AWS_LISTENER, ALGORITHM, host, login)
    if peer.context.principal != login.principal:
        peer.context = replace(peer.context, principal=login.principal)
    return key


def check_not_revoked(node: Node, key: AccessKeyRecord) -> None:
    if key.key_id not in node.image.access_keys:
        raise AwsError(_UNKNOWN_KEY, f"{_INVALID_TOKEN} The access key {key.key_id} has been deleted.")


async def _find_key(node: Node, key_id: str) -> AccessKeyRecord:
    if not access_keys.are_enabled(node.config):
        raise AwsError(
            _UNKNOWN_KEY, f"{_INVALID_TOKEN} This node accepts no key, because {access_keys.NOT_ENABLED}."
        )
    if key_id not in node.image.access_keys and access_keys.is_key_id(key_id):
        try:
            await node.authenticator.catch_up()  # another node may just have created it
        except TryLaterError:
            raise AwsError(
                SERVICE_UNAVAILABLE, "No active controller says whether the access key exists."
            ) from None
    key = node.image.access_keys.get(key_id)
    if key is None:
        # Not an id of another form, which may be a secret in the wrong variable: this text goes to the logs.
        name = f"The access key {key_id}" if access_keys.is_key_id(key_id) else "Its access key"
        raise AwsError(
            _UNKNOWN_KEY, f"{_INVALID_TOKEN} {name} is not one that `odradek user key list` shows."
        )
    return key


async def _verify(node: Node, key: AccessKeyRecord, signature: Signature, request: HttpRequest) -> None:
    if request.is_body_dropped:
        raise AwsError(
            SERVICE_UNAVAILABLE, "This node has only now learned of the access key. Repeat the request."
        )
    body_hash = await _hash(request.body)
    if not is_signed_with(access_keys.secret_of(node.config, key), signature, request, body_hash):
        raise AwsError(
            MISMATCH,
            "The request signature we calculated does not match the signature you provided. Check the secret of the"
            f" access key {key.key_id}, and that this node has the {access_keys.SETTING} under which it was made.",
        )
    check_not_revoked(node, key)


async def _hash(body: bytes) -> bytes:
    digest = sha256(body[:_HASHED_AT_ONCE])
    for start in range(_HASHED_AT_ONCE, len(body), _HASHED_AT_ONCE):
        await asyncio.sleep(0)
        digest.update(body[start : start + _HASHED_AT_ONCE])
    return digest.hexdigest().encode()
