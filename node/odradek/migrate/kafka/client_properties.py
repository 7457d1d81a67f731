"""Reads the `client.properties` of a Kafka client, and connects with its TLS and its login."""

from __future__ import annotations

import asyncio
import os
import re
import ssl
from collections.abc import Mapping
from typing import Final

from odradek.common import text_files
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.properties import is_damaged, read_properties
from odradek.node.config.providers import fill_in
from odradek.node.net.peer import PeerConnection
from odradek.node.security.authentication.sasl import OAUTHBEARER, PLAIN, SERVED
from odradek.node.security.authentication.sasl_client import SaslClient, name_and_password
from odradek.node.security.dialer import log_in
from odradek.node.security.tls.contexts import client_context
from odradek.raft.ports import Address

_PROTOCOLS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
_JAAS: Final = "sasl.jaas.config"
_OF_LIBRDKAFKA: Final = {
    "sasl.mechanisms": "sasl.mechanism",
    "sasl.username": _JAAS,
    "ssl.ca.location": "ssl.truststore.location",
    "ssl.key.location": "ssl.keystore.location",
}


def read_client_properties(path: str) -> dict[str, str]:
    """Return the settings of a file, with the values of its config providers. Raises ConfigError and OSError."""
    given = {}
    for name, value, line in read_properties(text_files.read(path)):
        if is_damaged(name + value):
            raise ConfigError(
                f"line {line} is not UTF-8: save the file as UTF-8, or write \\uXXXX for a character"
            )
        given[name] = value
    for name, of_java in _OF_LIBRDKAFKA.items():
        if name in given and of_java not in given:
            raise ConfigError(f"{name} is librdkafka's setting: use the Java client's {of_java}")
    return {name: fill_in(name, given, os.environ).strip() for name in given}


def tls_context(settings: Mapping[str, str]) -> ssl.SSLContext:
    """Return the context for a client's `ssl.*` settings. Raises ConfigError."""
    own = {name: text for name, text in settings.items() if name.startswith("ssl.")}
    return client_context(NodeConfig(own).security_of("SSL"))


class SourceDialer:
    """Opens connections as a Kafka client with these settings would. Raises ConfigError for unusable ones."""

    def __init__(self, settings: Mapping[str, str]) -> None:
        self.protocol = protocol = settings.get("security.protocol", "PLAINTEXT").upper()
        if protocol not in _PROTOCOLS:
            raise ConfigError(f"security.protocol is {protocol}, and must be one of {', '.join(_PROTOCOLS)}")
        self._tls = tls_context(settings) if protocol.endswith("SSL") else None
        self._login = _login(settings, protocol) if protocol.startswith("SASL") else None

    async def connect(self, connection: PeerConnection, address: Address) -> None:
        """Connect and log in. Raises OSError and LoginError."""
        await asyncio.get_running_loop().create_connection(lambda: connection, *address, ssl=self._tls)
        if self._login is not None:
            await log_in(connection, self._login)


def _login(settings: Mapping[str, str], protocol: str) -> SaslClient:
    if (mechanism := settings.get("sasl.mechanism", "GSSAPI")) not in SERVED:
        raise ConfigError(f"sasl.mechanism is {mechanism}, and must be one of {', '.join(SERVED)}")
    own = {name: text for name, text in settings.items() if name.startswith("sasl.")}
    if mechanism != OAUTHBEARER:  # Java's client takes the name and the password from either module
        module = "PlainLoginModule" if mechanism == PLAIN else "ScramLoginModule"
        own[_JAAS] = re.sub(r"^\S*(Plain|Scram)LoginModule", module, own.get(_JAAS, ""))
    config = NodeConfig(own | {"sasl.mechanism.inter.broker.protocol": mechanism})
    if mechanism != OAUTHBEARER and not name_and_password(config, protocol, mechanism):
        raise ConfigError(
            f"sasl.jaas.config needs the login module of {mechanism}, with username and password"
        )
    return SaslClient(config, protocol)
