"""The security protocol of a listener, and its `ssl.*` and `sasl.*` settings.

As in Kafka, `listener.name.NAME.MECHANISM.x` counts before `listener.name.NAME.x`, and that before `x`. A listener
without a trust store has that of `-Djavax.net.ssl.trustStore`.

The gRPC and HTTP listeners are called GRPC and HTTP in `listener.security.protocol.map`. One that is not named there
is secured like the strictest listener for clients, so that it cannot be left open by mistake. The inter-broker
listener counts only if no other one asks who a client is. On a node that is only a controller, the controller
listener counts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.node.config.definitions import LISTENER_PREFIX
from odradek.node.config.jvm import TRUST_STORE
from odradek.proto.kafka.config_types import ConfigValue, format_value

if TYPE_CHECKING:
    from odradek.node.config.node_config import NodeConfig

GRPC_LISTENER: Final = "GRPC"
HTTP_LISTENER: Final = "HTTP"
OWN_LISTENERS: Final = (GRPC_LISTENER, HTTP_LISTENER)


class ListenerSecurity:
    def __init__(self, config: NodeConfig, name: str) -> None:
        self._config = config
        self.jvm = config.jvm
        self.name = name
        self.names = [name]
        """Its own, and that of the listener whose settings it takes."""
        if name not in config.security_map:
            others = (config.security_of(one.name) for one in config.client_listeners or config.listeners)
            self.names.append(max(others, key=ListenerSecurity._rank).name)
        self.protocol = config.security_map[self.names[-1]]
        self.uses_tls = self.protocol in ("SSL", "SASL_SSL")
        self.uses_sasl = self.protocol in ("SASL_PLAINTEXT", "SASL_SSL")

    @property
    def knows_clients(self) -> bool:
        """True if every client has to say who it is, by a login or by a certificate."""
        return self.uses_sasl or (self.uses_tls and self.value("ssl.client.auth") == "required")

    @property
    def is_for_nodes(self) -> bool:
        """True for the inter-broker listener. A node that was told of none has no other nodes."""
        config = self._config
        is_named = config.is_set("inter.broker.listener.name") or config.is_set(
            "security.inter.broker.protocol"
        )
        return self.name == config.inter_broker_listener_name and (is_named or not config.is_standalone)

    def _rank(self) -> tuple[bool, ...]:
        knows, is_for_clients = self.knows_clients, not self.is_for_nodes
        return knows, knows and is_for_clients, self.uses_tls, self.uses_sasl, is_for_clients

    def name_of(self, setting: str, mechanism: str = "") -> str:
        """The name under which the operator has set it for this listener, for messages."""
        if setting in TRUST_STORE and self._has_trust_store_of_jvm():
            return f"-D{TRUST_STORE[setting]}"
        return self._name_of(setting, mechanism)

    def _has_trust_store_of_jvm(self) -> bool:
        own = ("ssl.truststore.location", "ssl.truststore.certificates")
        is_named = bool(self._config.jvm.get(TRUST_STORE[own[0]]))
        return is_named and not any(self._config.value(self._name_of(setting)) for setting in own)

    def _name_of(self, setting: str, mechanism: str = "") -> str:
        own = [f"{mechanism.lower()}.{setting}", setting] if mechanism else [setting]
        names = (f"{LISTENER_PREFIX}{listener.lower()}.{rest}" for listener in self.names for rest in own)
        return next((name for name in names if self._config.is_set(name)), setting)

    def value(self, setting: str, mechanism: str = "") -> ConfigValue:
        name = self.name_of(setting, mechanism)
        if name.startswith("-D"):
            return self._config.jvm.get(name[2:]) or self._config.default_text(setting)
        return self._config.value(name)

    def readings(self, setting: str) -> list[str]:
        """The password of a store, then the other reading of its backslashes if it comes from a variable."""
        text = self.text(setting)
        return [text, *filter(None, [self._config.other_readings.get(text)])]

    def text(self, setting: str, mechanism: str = "") -> str:
        """Empty if it has no value. A password stays a `Secret`."""
        value = self.value(setting, mechanism)
        return value if isinstance(value, str) else format_value(value) or ""
