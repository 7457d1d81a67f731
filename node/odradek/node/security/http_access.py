"""Decides who may read and write through the console and the HTTP API of a node, and says so in words.

This comes before the permissions of the client's principal, which hold in every mode.

Before 0.3.0 the listener had only metrics and health checks, so operators opened it to their monitoring. In a cluster
of that time it stays so until `odradek.http.api` is set. The cluster decides and not the node's directory, because an
added node or one with a new disk has the settings of the others.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.common.addresses import is_loopback
from odradek.node.cluster.addresses import GRPC_NODES_LISTENER
from odradek.node.config import NodeConfig
from odradek.node.config.listeners import (
    AMQP_LISTENER,
    AWS_LISTENER,
    GRPC_LISTENER,
    HTTP_LISTENER,
    PRIVATE_LISTENERS,
)
from odradek.node.controller.features import predates_http_api
from odradek.node.metadata.image import MetadataImage
from odradek.node.security.tls.certificates import Certificates


class HttpAccess:
    """The access that the settings and the cluster give to the clients of this node's HTTP listener.

    The schema registry has a second instance, whose `registry_mode` is the value of `odradek.schema.registry`."""

    def __init__(
        self,
        config: NodeConfig,
        dynamic_config: Callable[[], NodeConfig],
        image: Callable[[], MetadataImage],
        certificates: Certificates,
        registry_mode: str = "auto",
    ) -> None:
        self._config = config
        self._dynamic_config = dynamic_config
        self._image = image
        self._certificates = certificates
        follows = registry_mode.startswith("auto")
        self._setting = "odradek.http.api" if follows else "odradek.schema.registry"
        self._mode = config.http_api if follows else registry_mode
        self._writes_anywhere = registry_mode == "auto-write"
        self._is_set = config.is_set(self._setting)
        self.address: str | None = None
        """host:port of the listener, once it is open."""

    @property
    def is_known(self) -> bool:
        """Whether the node can tell if it has the API. Until then it must not serve it."""
        return self._is_set or bool(self._image().cluster_id)

    @property
    def why_off(self) -> str:
        """Why the listener has only metrics and health checks, or "" if it may have more."""
        if self._mode == "off":
            return f"{self._setting}=off"
        if not self._is_set and self.is_known and predates_http_api(self._image()):
            return "the cluster began before 0.3.0, and odradek.http.api is not set"
        return ""

    @property
    def is_automatic_and_open(self) -> bool:
        return self._mode == "auto" and not self._credential()

    @property
    def is_for_this_machine(self) -> bool:
        """Whether clients on other machines get only metrics and health checks."""
        return self.is_automatic_and_open and not self._writes_anywhere

    @property
    def is_read_only(self) -> bool:
        if self.is_automatic_and_open:
            return not (self._writes_anywhere or self._is_local())
        return self._mode == "read-only"

    @property
    def is_served(self) -> bool:
        return self.is_known and not (self.why_off or self.bypassed_listener())

    def bypassed_listener(self) -> str | None:
        """Return a listener whose logins the API would be a way around, unless a setting allows that."""
        if not self.is_automatic_and_open:
            return None
        config = self._config
        own = [
            one.name
            for one in config.client_listeners or config.listeners
            if one.name not in PRIVATE_LISTENERS
        ]
        if config.is_broker and config.grpc_listener:
            own.append(GRPC_LISTENER)
        if config.is_broker and config.amqp_listener:
            own.append(AMQP_LISTENER)
        if config.is_broker and config.aws_listener:
            own.append(AWS_LISTENER)
        for name in own:
            if any(one.security_of(name).authenticates_clients for one in (config, self._dynamic_config())):
                return name
        for broker in self._image().brokers.values():
            for name, endpoint in broker.endpoints.items():
                # A registration does not say whether TLS requires a certificate. Only this node's listener does.
                is_unknown = endpoint.security_protocol == "SSL" and name not in (*own, GRPC_NODES_LISTENER)
                if name not in PRIVATE_LISTENERS and (
                    is_unknown or endpoint.security_protocol.startswith("SASL")
                ):
                    return name
        return None

    def describe(self, registry: HttpAccess) -> str:
        """Return a line for the operator on who may read and write, or "" without a listener."""
        if not self.address:
            return ""
        line, mode = f"HTTP on {self.address}: {self._who_may_do_what()}", self._config.schema_registry
        if mode == "auto":
            return line
        what = (
            "off" if not registry.is_served else "read-only" if registry.is_read_only else "open for changes"
        )
        return f"{line}; the schema registry is {what} (odradek.schema.registry={mode})"

    def _who_may_do_what(self) -> str:
        why = self.why_off if self.is_known else "this node has not joined its cluster yet"
        if not why and (listener := self.bypassed_listener()):
            why = f"it has no logins, the listener {listener} has, and odradek.http.api is auto"
        if why:
            return f"only metrics and health checks, no client may read records or write ({why})"
        if credential := self._credential():
            who = f"every user with {credential}"
        elif self._is_local() or self.is_for_this_machine:
            who = "anyone on this machine or behind its proxies"
        else:
            who = "anyone who reaches it"
        what = "read records, but not write" if self.is_read_only else "read records, write and delete"
        if not credential:
            what += ", without a login"
        if self._config.value("authorizer.class.name"):
            what += ", as far as ACLs allow"
        if self.is_for_this_machine and not self._is_local():
            what += ", and other machines get only metrics and health checks"
        mode = self._config.http_api
        setting = "odradek.http.api" if self._is_set or mode == "auto" else "odradek.http.api.default"
        return f"{who} may {what} ({setting}={mode})"

    def _credential(self) -> str:
        """Return what a client must have to be admitted, or ""."""
        security = self._config.security_of(HTTP_LISTENER)
        if security.uses_sasl:
            return "a login"
        # ssl.client.auth can change while the node runs, so ask the contexts by which `identify` goes.
        if security.uses_tls and self._certificates.of(HTTP_LISTENER).client_auth == "required":
            return "a certificate"
        return ""

    def _is_local(self) -> bool:
        assert self._config.http_listener is not None
        return is_loopback(self._config.http_listener[0])
