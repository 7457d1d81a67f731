"""The security protocol of a listener, and its `ssl.*` and `sasl.*` settings.

As in Kafka, `listener.name.NAME.MECHANISM.x` counts before `listener.name.NAME.x`, and that before `x`.

The gRPC and HTTP listeners are called GRPC and HTTP in `listener.security.protocol.map`. One that is not named there
is secured like the strictest listener for clients, so that it cannot be left open by mistake.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.node.config.definitions import broker_definition
from odradek.proto.kafka.config_types import ConfigValue

if TYPE_CHECKING:
    from odradek.node.config.node_config import NodeConfig

GRPC_LISTENER: Final = "GRPC"
HTTP_LISTENER: Final = "HTTP"
_BY_STRICTNESS: Final = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


class ListenerSecurity:
    def __init__(self, config: NodeConfig, name: str) -> None:
        self._config = config
        self.name = name
        self._names = [name]
        if name not in config.security_map and config.client_listeners:
            strictest = max(config.client_listeners, key=lambda one: _BY_STRICTNESS.index(one.protocol))
            self._names.append(strictest.name)
        self.protocol = config.security_map.get(self._names[-1], "PLAINTEXT")
        self.uses_tls = self.protocol in ("SSL", "SASL_SSL")
        self.uses_sasl = self.protocol in ("SASL_PLAINTEXT", "SASL_SSL")

    def name_of(self, setting: str, mechanism: str = "") -> str:
        """The name under which the operator has set it for this listener, for messages."""
        own = [f"{mechanism.lower()}.{setting}", setting] if mechanism else [setting]
        names = (f"listener.name.{listener.lower()}.{rest}" for listener in self._names for rest in own)
        return next((name for name in names if self._config.is_set(name)), setting)

    def value(self, setting: str, mechanism: str = "") -> ConfigValue:
        """Raises `ConfigError`."""
        name = self.name_of(setting, mechanism)
        if name == setting:
            return self._config.value(setting)
        definition = broker_definition(setting)
        assert definition is not None, setting
        return definition.value._replace(name=name).parse(self._config.set_values(name)[0].text)

    def text(self, setting: str, mechanism: str = "") -> str:
        """Of a setting that is a string, a password or a class. Empty if it has no value."""
        return str(self.value(setting, mechanism) or "")
