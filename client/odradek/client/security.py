"""The TLS settings and credentials of a client, and the diagnosis of failed TLS handshakes."""

from __future__ import annotations

import asyncio
import logging
import os
import re
import ssl
from base64 import b64encode
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.client.errors import AuthenticationError
from odradek.client.network.wrong_port import other_listener
from odradek.client.runtime.timeouts import TimeLimit
from odradek.common import text_files
from odradek.common.addresses import canonical_host, format_address, split_address

if TYPE_CHECKING:
    import grpc

PROBE_TIMEOUT_S: Final = 2.0
_CERTIFICATE: Final = re.compile(r"(?s)-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----")
_WEAK: Final = {
    "CA_MD_TOO_WEAK": "a certificate is signed with SHA-1 or MD5, and needs SHA-256",
    "EE_KEY_TOO_SMALL": "its key is too short: RSA needs 2048 bits, and EC 224",
    "CA_KEY_TOO_SMALL": "the key of an issuer is too short: RSA needs 2048 bits, and EC 224",
}
_TOKEN: Final = re.compile(r"[!-~]+")

log = logging.getLogger(__name__)


class _Pems(NamedTuple):
    """The contents of the TLS files."""

    trusted: bytes | None
    key: bytes | None
    chain: bytes | None


class _TlsFiles:
    """The last valid contents of the TLS files. `plain_key` is for gRPC, which cannot decrypt a key."""

    def __init__(self, pems: _Pems, plain_key: bytes | None, context: ssl.SSLContext) -> None:
        self.pems = pems
        self.plain_key = plain_key
        self.context = context
        self.complaint = ""
        """What was last logged about newer contents."""


@dataclass(frozen=True, kw_only=True)
class Security:
    """The TLS settings and credentials of a client: `Security(tls_ca="ca.pem", username="alice", password=password)`.

    * `tls` (True): with False, all traffic is unencrypted, including the password.
    * `tls_ca`: a PEM file with the CAs that signed the nodes' certificates. The default is the system's CAs.
    * `tls_cert`, `tls_key`: PEM files with the client certificate and its private key. One file may hold both.
    * `tls_key_password`: the password of an encrypted private key.
    * `tls_server_name`: the host name to expect in the nodes' certificates. The default is the host of each address.
    * `username`, `password`: a user's name and password, or the id and password of a temporary credential from
      `Admin.create_token`.
    * `token`: an OAuth token, or a function that returns one. The client calls the function on the event loop before
      each request, so the function should cache the token.

    The constructor raises ValueError for invalid settings, and OSError for an unreadable file. A client reads the files
    again for each new connection, so it uses renewed ones without a restart. While they are missing or do not fit
    together, it logs a warning and keeps what it read before.
    """

    tls: bool = True
    tls_ca: str | os.PathLike[str] | None = None
    tls_cert: str | os.PathLike[str] | None = None
    tls_key: str | os.PathLike[str] | None = None
    tls_key_password: str | None = field(default=None, repr=False)
    tls_server_name: str | None = None
    username: str | None = None
    password: str | None = field(default=None, repr=False)
    token: str | Callable[[], str] | None = field(default=None, repr=False)

    def __post_init__(self) -> None:
        if not self.tls and (self.tls_ca or self.tls_cert or self.tls_server_name):
            raise ValueError("tls_ca, tls_cert and tls_server_name need TLS, but it is switched off")
        if self.tls_key and not self.tls_cert:
            raise ValueError("tls_key needs its certificate: give tls_cert")
        if bool(self.username) != bool(self.password):
            raise ValueError("give both username and password, or neither")
        if self.username and self.token is not None:
            raise ValueError("give either username and password, or a token")
        if ":" in (self.username or ""):
            raise ValueError("a username with ':' cannot log in over gRPC")
        if isinstance(self.token, str):
            _bearer(self.token)
        if self.tls:
            _ = self._loaded

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Return the gRPC metadata that authenticates one call. Raises AuthenticationError."""
        if self.username:
            pair = f"{self.username}:{self.password}".encode(errors="surrogateescape")
            return (("authorization", f"Basic {b64encode(pair).decode()}"),)
        if self.token is None:
            return ()
        try:
            return (("authorization", _bearer(self.token() if callable(self.token) else self.token)),)
        except Exception as error:  # the program's token function may raise anything
            message = f"the token function failed with {type(error).__name__}"
            raise AuthenticationError("UNAUTHENTICATED", message, status="UNAUTHENTICATED") from error

    def open_channel(
        self, address: str, options: tuple[tuple[str, Any], ...], authority: str | None = None
    ) -> grpc.aio.Channel:
        """Open a gRPC channel. If `authority` is given (see `authority_of`), the channel trusts only that CA."""
        import grpc.aio

        if not self.tls:
            return grpc.aio.insecure_channel(address, options=options)
        if self.tls_server_name:
            options += (("grpc.ssl_target_name_override", self.tls_server_name),)
        if address.startswith("["):  # gRPC compares the host with those of the certificate as text
            host, port = split_address(address)
            address = format_address(canonical_host(host), port)
        self._reload()
        files = self._loaded
        trusted = authority.encode() if authority else files.pems.trusted
        credentials = grpc.ssl_channel_credentials(trusted, files.plain_key, files.pems.chain)
        return grpc.aio.secure_channel(address, credentials, options=options)

    def http_context(self) -> ssl.SSLContext:
        """Build an SSL context with these certificates for an HTTPS client, such as a schema registry client."""
        context = self._trusting(None)
        context.set_alpn_protocols(["http/1.1"])
        return context

    async def authority_of(self, address: str) -> str | None:
        """Find the CA in `tls_ca` that verifies the node, as PEM. Returns None if none does, or if there is only one.

        If several CAs share a subject name, gRPC and Python try only the first, unless the node's certificate has an
        authority key identifier. So this method tries a separate handshake with each CA.
        """
        trusted = _CERTIFICATE.findall((self._loaded.pems.trusted or b"").decode()) if self.tls_ca else []
        with suppress(OSError, ValueError):
            async with TimeLimit(PROBE_TIMEOUT_S):
                for one in reversed(trusted) if len(trusted) > 1 else ():
                    with suppress(ssl.SSLCertVerificationError):
                        _, writer = await self._open(address, self._trusting(one))
                        writer.close()
                        return str(one)
        return None

    async def why_refused(self, address: str, authority: str | None = None) -> str | None:
        """Explain why TLS fails between this client and a node. Returns None if it works, or the node does not answer.

        gRPC reports most of these faults as a closed socket, like a node that has stopped. So this makes a handshake
        of its own, and sends nothing else.
        """
        context = self._loaded.context if self.tls else _new_context(verifies=False)
        try:
            async with TimeLimit(PROBE_TIMEOUT_S):
                reader, writer = await self._open(
                    address, self._trusting(authority) if authority else context
                )
                with closing(writer):
                    if not self.tls:
                        return "the node expects TLS, but this client sent plain text (see tls and tls_ca)"
                    return None if await _server_speaks(reader) else self._certificate_refused()
        except ssl.SSLCertVerificationError as error:
            setting = "tls_server_name" if "mismatch" in error.verify_message else "tls_ca"
            return f"the certificate of the node is not trusted: {error.verify_message} (see {setting})"
        except ssl.SSLError as error:
            if not self.tls or isinstance(error, ssl.SSLEOFError):
                return None
            if error.reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                return "the node expects plain text, but this client uses TLS (see tls)"
            if re.search("UNKNOWN_CA|CERTIFICATE|DECRYPT_ERROR", str(error.reason)):  # alerts in TLS 1.2
                return self._certificate_refused()
            return f"the TLS handshake failed: {error.reason}"
        except (OSError, ValueError):
            return None

    async def why_not_grpc(self, address: str) -> str | None:
        """Explain that `address` is a Kafka, controller or HTTP port, and name the right one. None if it is not."""
        with suppress(TimeoutError):
            async with TimeLimit(PROBE_TIMEOUT_S):
                # A node may have TLS for gRPC, and none on its other listeners.
                for context in (self._loaded.context, None) if self.tls else (None,):
                    if why := await other_listener(address, partial(self._open, address, context)):
                        return why
        return None

    async def _open(
        self, address: str, context: ssl.SSLContext | None
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        host, port = split_address(address)
        name = (self.tls_server_name or host) if context else None
        return await asyncio.open_connection(host, port, ssl=context, server_hostname=name)

    def _certificate_refused(self) -> str:
        if self.tls_cert:
            return f"the node does not accept the client certificate {self.tls_cert}"
        return "the node requires a client certificate (see tls_cert)"

    @cached_property
    def _loaded(self) -> _TlsFiles:
        return self._load()

    def _load(self) -> _TlsFiles:
        """Read and validate the TLS files: gRPC would accept bad ones, and fail to connect."""
        pems = self._read_pems()
        context = self._trusting(None)
        if self._read_pems() != pems:
            raise ValueError("the TLS files have changed while they were read")
        return _TlsFiles(pems, self._decrypted(pems.key), context)

    def _reload(self) -> None:
        """Load the files if they have changed and are valid."""
        files = self._loaded
        try:
            if self._read_pems() != files.pems:
                self.__dict__["_loaded"] = self._load()
            files.complaint = ""
        except (OSError, ValueError) as error:
            if str(error) != files.complaint:
                log.warning("the TLS files cannot be used, so their earlier contents stay in use: %s", error)
            files.complaint = str(error)

    def _trusting(self, authority: str | None) -> ssl.SSLContext:
        context = _new_context(verifies=True)
        try:
            if self.tls_ca:
                context.load_verify_locations(cadata=authority or _read_pem(self.tls_ca).decode())
            else:
                context.load_default_certs()
        except (ssl.SSLError, ValueError):
            raise ValueError(f"tls_ca: {self.tls_ca} holds no certificate in PEM format") from None
        if self.tls_cert:
            files = [self.tls_cert, *([self.tls_key] if self.tls_key else [])]
            try:
                with ExitStack() as stack:
                    paths = [_for_openssl(file, stack) for file in files]
                    context.load_cert_chain(paths[0], paths[-1], self.tls_key_password or "")
            except ssl.SSLError as error:
                if error.reason in _WEAK:
                    raise ValueError(
                        f"tls_cert: {self.tls_cert} cannot be used: {_WEAK[error.reason]}"
                    ) from None
                raise ValueError(
                    f"tls_cert: found no certificate with its key in {' and '.join(map(str, files))}."
                    " Both must be in PEM format, and an encrypted key needs the right tls_key_password"
                    " and a current cipher such as AES (openssl pkcs8 -topk8)"
                ) from None
        return context

    def _read_pems(self) -> _Pems:
        authorities = self.tls_ca or ssl.get_default_verify_paths().cafile
        trusted = _read_pem(authorities) if authorities else None
        if not self.tls_cert:
            return _Pems(trusted, None, None)
        return _Pems(trusted, _read_pem(self.tls_key or self.tls_cert), _read_pem(self.tls_cert))

    def _decrypted(self, key: bytes | None) -> bytes | None:
        if key is None or b"ENCRYPTED" not in key:
            return key
        from cryptography.hazmat.primitives import serialization as pem

        opened = pem.load_pem_private_key(key, (self.tls_key_password or "").encode())
        return opened.private_bytes(pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.NoEncryption())


def _bearer(token: str) -> str:
    if not _TOKEN.fullmatch(token.strip()):
        raise ValueError("the token must be one word of ASCII characters")
    return f"Bearer {token.strip()}"


def _read_pem(path: str | os.PathLike[str]) -> bytes:
    return text_files.read(path).encode("ascii", "ignore")


def _for_openssl(path: str | os.PathLike[str], stack: ExitStack) -> str | os.PathLike[str]:
    """Return the path of a PEM file in ASCII, as `ssl` needs it: the file itself, or a private temporary copy."""
    with open(path, "rb") as file:
        if b"-----BEGIN" in file.read(text_files.FILE_BYTES_MAX):
            return path
    from tempfile import TemporaryDirectory

    folder = stack.enter_context(
        TemporaryDirectory(dir="/dev/shm" if os.access("/dev/shm", os.W_OK) else None)
    )
    with open(os.path.join(folder, "pem"), "wb") as copy:
        copy.write(_read_pem(path))
    return copy.name


def _new_context(*, verifies: bool) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # as gRPC does
    context.set_alpn_protocols(["h2"])
    if not verifies:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


async def _server_speaks(reader: asyncio.StreamReader) -> bool:
    """Return whether the server sends its first bytes, which shows that it accepted the client certificate. In TLS 1.3
    the server checks that only after the client's handshake has ended."""
    try:
        return bool(await reader.read(1))
    except OSError:
        return False
