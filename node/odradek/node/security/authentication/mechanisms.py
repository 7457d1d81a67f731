"""Reads the SASL settings of one listener."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from odradek.common.addresses import is_loopback
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.listeners import AMQP_LISTENER, GRPC_LISTENER, HTTP_LISTENER
from odradek.node.security.authentication import jaas, scram
from odradek.node.security.authentication.oauth import UnsecuredJwtValidator
from odradek.node.security.authentication.sasl import OAUTHBEARER, PLAIN, SERVED

if TYPE_CHECKING:
    from odradek.node.security.authentication.jwks import JwtValidator

_UNSECURED: Final = "OAuthBearerUnsecuredValidatorCallbackHandler"
_HANDLERS: Final = (
    "plain.internals.PlainServerCallbackHandler",
    "scram.internals.ScramServerCallbackHandler",
    "oauthbearer.OAuthBearerValidatorCallbackHandler",
    "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",  # before Kafka 4.0
    f"oauthbearer.internals.unsecured.{_UNSECURED}",
)
_VALIDATORS: Final = ("oauthbearer.DefaultJwtValidator", "oauthbearer.BrokerJwtValidator")
_JWKS_URL: Final = "sasl.oauthbearer.jwks.endpoint.url"
_OF_PROVIDER: Final = (_JWKS_URL, "sasl.oauthbearer.expected.issuer", "sasl.oauthbearer.expected.audience")
"""Whoever gives one of these settings expects that only the tokens of a provider are accepted."""
_OF_STRIMZI: Final = "oauth."

log = logging.getLogger(__name__)


class ListenerMechanisms:
    """The SASL mechanisms that one listener enables, with its PLAIN users, its token validator and its limits."""

    def __init__(self, config: NodeConfig, listener: str) -> None:
        """Read the listener's SASL settings. Raises ConfigError if they are invalid or not supported."""
        security = config.security_of(listener)
        self.names = _enabled(config, listener)
        handlers = {
            name: jaas.kafka_class(security, "sasl.server.callback.handler.class", name, _HANDLERS)
            for name in self.names
        }
        self.scram = [scram.MECHANISMS[name] for name in self.names if name in scram.MECHANISMS]
        for mechanism in filter(scram.MECHANISMS.__contains__, self.names):
            try:
                jaas.entries_of(config, listener, mechanism)
            except ConfigError as error:
                log.warning("%s. The users of %s are those of the metadata log", error, mechanism)
        self.passwords = _passwords(config, listener, self.names) if PLAIN in self.names else {}
        self.bearer = _bearer(config, listener, handlers[OAUTHBEARER]) if OAUTHBEARER in self.names else None
        self.session_ms_max = {
            name: int(security.text("connections.max.reauth.ms", name) or 0) for name in self.names
        }
        """`connections.max.reauth.ms` by mechanism. A session is unlimited unless the value is positive."""
        self.message_bytes_max = int(security.text("sasl.server.max.receive.size") or 0)


def _enabled(config: NodeConfig, listener: str) -> list[str]:
    security = config.security_of(listener)
    setting, names = security.name_of("sasl.enabled.mechanisms"), security.value("sasl.enabled.mechanisms")
    assert isinstance(names, (list, tuple)), names
    served = [name for name in dict.fromkeys(names) if name in SERVED]
    if not served or not {*SERVED, "GSSAPI"}.issuperset(names):
        raise ConfigError(
            f"{setting} is {','.join(names) or 'empty'} for the listener {listener}: Odradek serves {', '.join(SERVED)}"
        )
    if "GSSAPI" in names:
        log.warning(
            "%s has GSSAPI, which Odradek does not serve: the listener %s offers the others",
            setting,
            listener,
        )
    return served


def _passwords(config: NodeConfig, listener: str, enabled: list[str]) -> dict[str, str]:
    entries = jaas.entries_of(config, listener, PLAIN)
    if not entries:
        missing = jaas.missing(listener, PLAIN, 'with user_NAME="PASSWORD" for each user')
        if enabled == [PLAIN]:
            raise missing
        log.warning("%s. Until then PLAIN lets nobody in", missing)
    return {
        name.removeprefix("user_"): password
        for entry in reversed(entries)
        for name, password in entry.options.items()
        if name.startswith("user_") and name != "user_"
    }


def _bearer(config: NodeConfig, listener: str, handler: str) -> JwtValidator | UnsecuredJwtValidator:
    security, entries = config.security_of(listener), jaas.entries_of(config, listener, OAUTHBEARER)
    jaas.kafka_class(security, "sasl.oauthbearer.jwt.validator.class", OAUTHBEARER, _VALIDATORS)
    if handler != _UNSECURED and security.text(_JWKS_URL, OAUTHBEARER):
        from odradek.node.security.authentication.jwks import JwtValidator  # loads PyJWT and cryptography

        return JwtValidator(security, entries[0].options if entries else {})
    named = next((one for one in _OF_PROVIDER if security.text(one, OAUTHBEARER)), None)
    needs_keys = (
        f"OAUTHBEARER on the listener {listener} needs {_JWKS_URL}, to check the signatures of tokens"
    )
    if named and handler == _UNSECURED:
        raise ConfigError(
            f"{security.name_of(named, OAUTHBEARER)} is set, but {_UNSECURED} on the listener {listener} would accept"
            f" tokens that anybody can forge: remove sasl.server.callback.handler.class, and set {_JWKS_URL}"
        )
    if named or handler not in ("", _UNSECURED) or not entries:
        raise ConfigError(needs_keys)
    if any(option.startswith(_OF_STRIMZI) for option in entries[0].options):
        raise ConfigError(
            f"{needs_keys}. The JAAS options {_OF_STRIMZI}* of Strimzi's plug-in have no effect"
        )
    if handler != _UNSECURED and not all(map(is_loopback, _hosts_of(config, listener))):
        raise ConfigError(f"{needs_keys}. Unsigned tokens, which are for tests, need a listener on loopback")
    log.warning(
        "the listener %s accepts OAUTHBEARER tokens without a signature, so anybody can log in under any name: set %s",
        listener,
        _JWKS_URL,
    )
    return UnsecuredJwtValidator(entries[0].options)


def _hosts_of(config: NodeConfig, listener: str) -> list[str]:
    """Returns the hosts at which a listener accepts connections."""
    of_protocols = {
        GRPC_LISTENER: [config.grpc_listener, config.grpc_internal],
        HTTP_LISTENER: [config.http_listener],
        AMQP_LISTENER: [config.amqp_listener],
    }
    hosts = [address[0] for address in of_protocols.get(listener, []) if address]
    return hosts + [one.host for one in config.listeners if one.name == listener]
