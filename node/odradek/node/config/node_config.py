"""The typed and validated configuration of one node, like Kafka's KafkaConfig.

Without `process.roles` a node is standalone: both roles, node id 1, on 127.0.0.1:9092, data in `data`, no controller
listener. With it, Kafka 4.4.0's defaults and rules hold. `load` reads the file and the environment."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import replace
from enum import IntEnum
from functools import cached_property
from types import MappingProxyType
from typing import TYPE_CHECKING, Final, Generic, NamedTuple, TypeVar

from odradek.node.config.definitions import (
    LISTENER_PREFIX,
    PER_LISTENER,
    broker_definition,
    definition_of,
    synonyms_of,
)
from odradek.node.config.jvm import TRUST_STORE
from odradek.node.config.listeners import (
    AMQP_LISTENER,
    AWS_LISTENER,
    PRIVATE_LISTENERS,
    ListenerConfig,
    Voter,
    check_arn_parts,
    parse_address,
    parse_http_hosts,
    parse_ip_limits,
    parse_listeners,
    parse_security_map,
    parse_voters,
)
from odradek.node.config.misspelt import misspelling
from odradek.node.config.mistakes import refuse_mistake
from odradek.node.config.providers import PROVIDERS, REFERENCE, ProvidedSecret
from odradek.node.config.row import UpdateMode
from odradek.proto.kafka.config_types import ConfigError, ConfigValue, InvalidValueError, format_value
from odradek.storage.log_config import (
    LogConfig,
    log_config_from_broker,
    parse_topic_configs,
    topic_definitions,
)

if TYPE_CHECKING:
    from socket import socket

T = TypeVar("T")
_NOTHING: Final[Mapping[str, str]] = MappingProxyType({})
_STANDALONE_DEFAULTS: Final = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "listeners": "PLAINTEXT://127.0.0.1:9092",
    "log.dirs": "data",
    "group.initial.rebalance.delay.ms": "0",  # as in the server.properties that comes with Kafka
}
#: (lower setting, upper setting): the first may not be larger than the second.
_ORDERED: Final = (
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    *(
        (f"group.{kind}.{low}{what}", f"group.{kind}.{high}{what}")
        for kind in ("consumer", "share", "streams")
        for what in ("session.timeout.ms", "heartbeat.interval.ms", "assignment.interval.ms")
        for low, high in (("min.", ""), ("", "max."))
    ),
    ("group.share.min.record.lock.duration.ms", "group.share.record.lock.duration.ms"),
    ("group.share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"),
    ("group.share.min.delivery.count.limit", "group.share.delivery.count.limit"),
    ("group.share.delivery.count.limit", "group.share.max.delivery.count.limit"),
    ("group.share.min.partition.max.record.locks", "group.share.partition.max.record.locks"),
    ("group.share.partition.max.record.locks", "group.share.max.partition.max.record.locks"),
)
_ROLE_SETTINGS: Final = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")

SHARDS: Final = "odradek.coordinator.shards"
OFFSETS_PARTITIONS: Final = "offsets.topic.num.partitions"
SHARDS_DEFAULT: Final = 8
_SHARDS_MAX: Final = 1024
LARGE_HOST_PROCESSES: Final = 6
"""From this many processes on, a host's controller is left to the coordinator shards, which store the progress of all
queues. With fewer, the queues would miss its core."""


class ConfigSource(IntEnum):
    """The source of a setting's value, with the numbers that DescribeConfigs uses."""

    DYNAMIC_TOPIC_CONFIG = 1
    DYNAMIC_BROKER_CONFIG = 2
    DYNAMIC_DEFAULT_BROKER_CONFIG = 3
    STATIC_BROKER_CONFIG = 4
    DEFAULT_CONFIG = 5
    DYNAMIC_BROKER_LOGGER_CONFIG = 6
    DYNAMIC_CLIENT_METRICS_CONFIG = 7
    DYNAMIC_GROUP_CONFIG = 8


class SetValue(NamedTuple):
    """The text that a setting has in one source, such as the static or the dynamic broker configuration."""

    name: str
    text: str
    source: ConfigSource

    def __repr__(self) -> str:
        return f"SetValue({self.name}, {self.source.name})"  # the text may be a password


class ProcessOfHost(NamedTuple):
    """What a process of `--processes` gets from its supervisor: the node ids of all processes of the host, and the
    bound sockets of its private listeners, by listener name. `addresses` has the private broker listener of each
    process, if they use such listeners."""

    ids: tuple[int, ...]
    sockets: Mapping[str, socket]
    addresses: Mapping[int, tuple[str, int]]


class _Setting(Generic[T]):
    """A descriptor that exposes a broker setting, which must always have a value, as a typed attribute."""

    def __init__(self, name: str, kind: type[T]) -> None:
        self._name = name
        self._kind = kind

    def __get__(self, config: NodeConfig, owner: type[NodeConfig]) -> T:
        value = config.value(self._name)
        assert isinstance(value, self._kind), (self._name, value)
        return value


class NodeConfig:
    """Holds the values of all broker settings, and the roles, listeners and directories that follow from them.

    Dynamic values override static ones, which override the defaults. It is immutable, and every value is parsed at
    construction, so a read cannot fail. Each access looks the name up, so hot paths should keep the value."""

    num_partitions = _Setting("num.partitions", int)
    default_replication_factor = _Setting("default.replication.factor", int)
    auto_create_topics_enable = _Setting("auto.create.topics.enable", bool)
    delete_topic_enable = _Setting("delete.topic.enable", bool)

    fetch_max_bytes = _Setting("fetch.max.bytes", int)
    max_incremental_fetch_session_cache_slots = _Setting("max.incremental.fetch.session.cache.slots", int)
    max_request_partition_size_limit = _Setting("max.request.partition.size.limit", int)
    telemetry_max_bytes = _Setting("telemetry.max.bytes", int)

    socket_request_max_bytes = _Setting("socket.request.max.bytes", int)
    socket_listen_backlog_size = _Setting("socket.listen.backlog.size", int)
    connections_max_idle_ms = _Setting("connections.max.idle.ms", int)
    max_connections = _Setting("max.connections", int)
    max_connections_per_ip = _Setting("max.connections.per.ip", int)
    max_connection_creation_rate = _Setting("max.connection.creation.rate", int)
    queued_max_request_bytes = _Setting("queued.max.request.bytes", int)
    request_timeout_ms = _Setting("request.timeout.ms", int)

    transaction_max_timeout_ms = _Setting("transaction.max.timeout.ms", int)
    producer_id_expiration_ms = _Setting("producer.id.expiration.ms", int)

    log_cleaner_enable = _Setting("log.cleaner.enable", bool)
    log_cleaner_backoff_ms = _Setting("log.cleaner.backoff.ms", int)
    log_cleaner_dedupe_buffer_size = _Setting("log.cleaner.dedupe.buffer.size", int)
    log_cleaner_io_max_bytes_per_second = _Setting("log.cleaner.io.max.bytes.per.second", float)
    log_retention_check_interval_ms = _Setting("log.retention.check.interval.ms", int)
    replica_lag_time_max_ms = _Setting("replica.lag.time.max.ms", int)
    replica_fetch_wait_max_ms = _Setting("replica.fetch.wait.max.ms", int)
    replica_fetch_min_bytes = _Setting("replica.fetch.min.bytes", int)
    replica_fetch_max_bytes = _Setting("replica.fetch.max.bytes", int)
    replica_fetch_response_max_bytes = _Setting("replica.fetch.response.max.bytes", int)
    replica_fetch_backoff_ms = _Setting("replica.fetch.backoff.ms", int)
    replica_socket_timeout_ms = _Setting("replica.socket.timeout.ms", int)
    leader_replication_throttled_rate = _Setting("leader.replication.throttled.rate", int)
    follower_replication_throttled_rate = _Setting("follower.replication.throttled.rate", int)
    replica_alter_log_dirs_bytes_per_second = _Setting("replica.alter.log.dirs.io.max.bytes.per.second", int)

    broker_heartbeat_interval_ms = _Setting("broker.heartbeat.interval.ms", int)
    broker_session_timeout_ms = _Setting("broker.session.timeout.ms", int)
    auto_leader_rebalance_enable = _Setting("auto.leader.rebalance.enable", bool)
    leader_imbalance_check_interval_seconds = _Setting("leader.imbalance.check.interval.seconds", int)
    controlled_shutdown_enable = _Setting("controlled.shutdown.enable", bool)
    initial_broker_registration_timeout_ms = _Setting("initial.broker.registration.timeout.ms", int)
    quorum_fetch_timeout_ms = _Setting("controller.quorum.fetch.timeout.ms", int)

    _shards = _Setting(SHARDS, int)
    _offsets_partitions = _Setting(OFFSETS_PARTITIONS, int)
    open_files_max = _Setting("odradek.storage.open.files.max", int)

    grpc_required = _Setting("odradek.grpc.required", bool)
    amqp_authorization = _Setting("odradek.amqp.authorization", str)
    amqp_required = _Setting("odradek.amqp.required", bool)
    amqp_max_queues = _Setting("odradek.amqp.max.queues", int)
    amqp_consumer_timeout_ms = _Setting("odradek.amqp.consumer.timeout.ms", int)
    amqp_default_queue_type = _Setting("odradek.amqp.default.queue.type", str)
    amqp_hold_tasks = _Setting("odradek.amqp.hold.tasks", bool)
    amqp_max_bindings = _Setting("odradek.amqp.max.bindings", int)
    aws_required = _Setting("odradek.aws.required", bool)
    spreads_connections = _Setting("odradek.processes.spread.connections", bool)
    remote_delete_delay_ms = _Setting("odradek.remote.storage.delete.delay.ms", int)
    definitions_path = _Setting("odradek.definitions", str)
    http_advertised_port = _Setting("odradek.http.advertised.port", int)
    http_required = _Setting("odradek.http.required", bool)
    http_metrics_partitions = _Setting("odradek.http.metrics.partitions", bool)

    def __init__(
        self,
        static: Mapping[str, str] = _NOTHING,
        *,
        cluster_wide: Mapping[str, str] = _NOTHING,
        per_broker: Mapping[str, str] = _NOTHING,
        jvm: Mapping[str, str] = _NOTHING,
        alternative_passwords: Mapping[str, str] = _NOTHING,
        process: ProcessOfHost | None = None,
    ) -> None:
        """Parses and validates the settings, and ignores unknown ones. Raises `ConfigError`.

        The dynamic `per_broker` overrides `cluster_wide`, which overrides `static`. `jvm` has Java system properties.
        `alternative_passwords` maps a key store password with backslashes to its literal or unescaped variant."""
        self.jvm, self.alternative_passwords, self.process = jvm, alternative_passwords, process
        self._layers = (
            (ConfigSource.DYNAMIC_BROKER_CONFIG, per_broker),
            (ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG, cluster_wide),
            (ConfigSource.STATIC_BROKER_CONFIG, static),
        )
        settings = {**static, **cluster_wide, **per_broker}
        self.is_standalone = "process.roles" not in settings
        self._values: dict[str, ConfigValue] = {}
        for name, text in static.items():
            refuse_mistake(name, text)
        self._standalone_defaults: dict[str, str] = {}
        if self.is_standalone:
            _check_standalone(settings)
            self._standalone_defaults = {
                name: text
                for name, text in _STANDALONE_DEFAULTS.items()
                if not any(synonym in settings for synonym in synonyms_of(name))
            }
            settings |= self._standalone_defaults
        for name, text in settings.items():
            definition = definition_of(name)
            if definition is not None:
                self._values[name] = definition.value.parse(text)
        self._read_identity()
        self._read_listeners()
        _validate(self)

    def _read_identity(self) -> None:
        self.roles: frozenset[str] = frozenset(self.elements("process.roles"))
        node_id = self.value("node.id")
        if node_id is None and self.is_set("broker.id"):
            node_id = self.value("broker.id")
        if not isinstance(node_id, int):
            raise ConfigError(
                "node.id is missing: with process.roles, every node needs a number of its own, such as node.id=1"
            )
        self.node_id = node_id
        self.process_ids = (node_id,) if self.process is None else self.process.ids
        """The node ids of the processes that run together on this host."""
        self.host_id = self.process_ids[0]
        self.cluster_id: str | None = self._text("odradek.cluster.id")
        self.rack: str | None = self._text("broker.rack")
        self.replica_selector_class: str | None = self._text("replica.selector.class")
        self.log_dirs: tuple[str, ...] = self._directories("log.dirs") or self._directories("log.dir")
        given = self._directories("log.dir") if self.is_set("log.dir") else ()
        #: The directories of `log.dir` that `log.dirs` overrides.
        self.unused_log_dirs = tuple(directory for directory in given if directory not in self.log_dirs)
        self.metadata_log_dir: str = (
            _without_last_slash(self._text("metadata.log.dir") or "") or self.log_dirs[0]
        )
        self.remote_storage_url = _store_url(self._text("odradek.remote.storage.url") or "")
        """The store of tiered storage, in the form in which brokers compare it; or empty."""
        self.quorum_voters: tuple[Voter, ...] = parse_voters(self.elements("controller.quorum.voters"))
        self.is_alone = all(voter.node_id == node_id for voter in self.quorum_voters)
        """Whether `controller.quorum.voters` names no other node."""
        bootstrap = "controller.quorum.bootstrap.servers"
        self.quorum_bootstrap_servers = tuple(
            parse_address(bootstrap, text) for text in self.elements(bootstrap)
        )

    def _read_listeners(self) -> None:
        self.controller_listener_names = tuple(
            name.upper() for name in self.elements("controller.listener.names")
        )
        self.security_map = self._security_map()
        self.listeners = parse_listeners("listeners", self.elements("listeners"), self.security_map)
        advertised = parse_listeners(
            "advertised.listeners", self.elements("advertised.listeners"), self.security_map
        )
        http = self._text("odradek.http.listener")
        #: (host, port) for the console, metrics and health checks; None if HTTP is off.
        self.http_listener = None if http is None else parse_address("odradek.http.listener", http)
        api = "odradek.http.api"
        self.http_api = str(self.value(api if self.is_set(api) else "odradek.http.api.default"))
        self.schema_registry = str(self.value("odradek.schema.registry"))
        self.http_hosts = parse_http_hosts(self.elements("odradek.http.hosts"))
        amqp = self._text("odradek.amqp.listener")
        #: (host, port) for AMQP; None if AMQP is off.
        self.amqp_listener = None if amqp is None else parse_address("odradek.amqp.listener", amqp)
        aws = self._text("odradek.aws.listener")
        #: (host, port) for SQS and SNS; None if they are off.
        self.aws_listener = None if aws is None else parse_address("odradek.aws.listener", aws)
        self.aws_region = str(self.value("odradek.aws.region"))
        self.aws_account = str(self.value("odradek.aws.account"))
        check_arn_parts(self.aws_region, self.aws_account)
        grpc = self._text("odradek.grpc.listener")
        #: (host, port) for gRPC; None if gRPC is off.
        self.grpc_listener = None if grpc is None else parse_address("odradek.grpc.listener", grpc)
        grpc = self._text("odradek.grpc.advertised.listener")
        self.grpc_advertised = (
            None if grpc is None else parse_address("odradek.grpc.advertised.listener", grpc)
        )
        grpc = self._text("odradek.grpc.internal.listener")
        self.grpc_internal = None if grpc is None else parse_address("odradek.grpc.internal.listener", grpc)
        #: `advertised.listeners` by name, empty if it is not set. With an empty host, only the port is advertised.
        self.advertised_listeners: Mapping[str, ListenerConfig] = {
            listener.name: listener for listener in advertised
        }
        self.inter_broker_listener_name = self._inter_broker_listener_name()

    def _security_map(self) -> Mapping[str, str]:
        mapping = parse_security_map(str(self.value("listener.security.protocol.map")))
        if self.is_set("listener.security.protocol.map"):
            return mapping
        used = {element.partition("://")[0].upper() for element in self.elements("listeners")}
        if all(mapping.get(name, "PLAINTEXT") == "PLAINTEXT" for name in used):
            # Controllers may have a listener of any name without a map, as long as nothing else is encrypted.
            for name in self.controller_listener_names:
                mapping.setdefault(name, "PLAINTEXT")
        return mapping

    def _inter_broker_listener_name(self) -> str:
        name = self._text("inter.broker.listener.name")
        if name is not None:
            return name.upper()
        if self.is_standalone and self.client_listeners and not self.is_set("security.inter.broker.protocol"):
            return self.client_listeners[0].name
        return str(self.value("security.inter.broker.protocol"))

    @property
    def coordinator_shards(self) -> int:
        """The number of shards that a new cluster gets. `server/shard_choice` knows that of an existing one."""
        return self._shards if self.is_set(SHARDS) else min(self._offsets_partitions, _SHARDS_MAX)

    @property
    def is_broker(self) -> bool:
        return "broker" in self.roles

    @property
    def is_controller(self) -> bool:
        return "controller" in self.roles

    @property
    def is_left_to_coordinators(self) -> bool:
        """Whether this is the controller of a large host, whose other processes can do the work of queues."""
        is_large_host = len(self.process_ids) >= LARGE_HOST_PROCESSES
        return self.is_controller and is_large_host and self.spreads_connections

    @property
    def client_listeners(self) -> tuple[ListenerConfig, ...]:
        return tuple(one for one in self.listeners if one.name not in self.controller_listener_names)

    @property
    def controller_listeners(self) -> tuple[ListenerConfig, ...]:
        return tuple(one for one in self.listeners if one.name in self.controller_listener_names)

    def borrows_listener(self, listener: str) -> bool:
        """Whether this is a further process of a host, and the listener is one that it shares with the first."""
        shared = {AMQP_LISTENER: self.amqp_listener, AWS_LISTENER: self.aws_listener}
        return self.host_id != self.node_id and shared.get(listener) is not None

    def security_of(self, listener: str) -> ListenerSecurity:
        return ListenerSecurity(self, listener)

    @cached_property
    def max_connections_per_ip_overrides(self) -> Mapping[str, int]:
        """Connections allowed from an address, where it differs from `max_connections_per_ip`."""
        return parse_ip_limits(str(self.value("max.connections.per.ip.overrides")))

    @cached_property
    def topic_defaults(self) -> LogConfig:
        """The log configuration of a topic without overrides. A `min_insync_replicas` of 0 follows the replicas."""
        names = {synonym for definition in topic_definitions().values() for synonym in definition.synonyms}
        if not self.is_set("log.segment.bytes"):
            names.remove("log.segment.bytes")  # its default must not count as the user's choice
        defaults = log_config_from_broker({name: self.value(name) for name in names})
        return defaults if self.is_set("min.insync.replicas") else replace(defaults, min_insync_replicas=0)

    def topic_log_config(self, overrides: Mapping[str, str]) -> LogConfig:
        """Returns a topic's log configuration: its overrides on top of the broker's defaults. Raises `ConfigError`."""
        return parse_topic_configs(overrides, self.topic_defaults)

    def value(self, name: str) -> ConfigValue:
        """Returns the value of a known setting, or its default if it is not set. Synonyms are not consulted."""
        if name in self._values:
            return self._values[name]
        definition = broker_definition(name)
        assert definition is not None, name
        return definition.value.default_value

    def default_text(self, name: str) -> str | None:
        """Returns the default of a known setting on this node, as text."""
        definition = broker_definition(name)
        assert definition is not None, name
        return self._standalone_defaults.get(name, definition.value.default)

    def elements(self, name: str) -> tuple[str, ...]:
        """Returns the value of a setting of the type LIST; empty if it has none."""
        value = self.value(name)
        return value if isinstance(value, tuple) else ()

    def is_set(self, name: str) -> bool:
        """Whether this exact name, not a synonym, has a static or a dynamic value."""
        return any(name in settings for _, settings in self._layers)

    def set_names(self) -> set[str]:
        """Returns the names of all settings that have a static or dynamic value, including unknown ones."""
        return {name for _, settings in self._layers for name in settings}

    def set_values(self, name: str) -> list[SetValue]:
        """Returns the values set for a name and its synonyms, in order of precedence and without the default."""
        names = synonyms_of(name)
        return [
            SetValue(synonym, settings[synonym].strip(), source)
            for source, settings in self._layers
            for synonym in names
            if synonym in settings
        ]

    def written(self) -> dict[str, str]:
        """Returns the static settings, except those whose value comes from a config provider."""
        return {
            name: text for name, text in self._layers[2][1].items() if not isinstance(text, ProvidedSecret)
        }

    def with_dynamic(self, cluster_wide: Mapping[str, str], per_broker: Mapping[str, str]) -> NodeConfig:
        """Returns a copy of this configuration with other dynamic settings. Raises `ConfigError`."""
        return NodeConfig(
            self._layers[2][1],
            cluster_wide=cluster_wide,
            per_broker=per_broker,
            jvm=self.jvm,
            alternative_passwords=self.alternative_passwords,
            process=self.process,
        )

    def static_settings(self) -> dict[str, str]:
        """Returns the static settings, with the defaults of a standalone node."""
        return {**self._layers[2][1], **self._standalone_defaults}

    def for_process(self, static: Mapping[str, str], process: ProcessOfHost) -> NodeConfig:
        """Returns the configuration of one of this node's processes, with its settings. Raises `ConfigError`."""
        return NodeConfig(
            static, jvm=self.jvm, alternative_passwords=self.alternative_passwords, process=process
        )

    def _directories(self, name: str) -> tuple[str, ...]:
        return tuple(dict.fromkeys(map(_without_last_slash, self.elements(name))))

    def _text(self, name: str) -> str | None:
        value = self.value(name)
        return value if isinstance(value, str) and value else None


class ListenerSecurity:
    """The security protocol of one listener, and the `ssl.*` and `sasl.*` settings that apply to it.

    As in Kafka, `listener.name.NAME.MECHANISM.x` overrides `listener.name.NAME.x`, which overrides `x`. A listener
    without a trust store uses that of `-Djavax.net.ssl.trustStore`.

    If `listener.security.protocol.map` does not name GRPC, HTTP, AMQP or AWS, that listener is secured like the
    strictest client listener, so that it cannot be left open by mistake. The inter-broker listener is chosen only if no
    other authenticates clients. A controller-only node uses its controller listener."""

    def __init__(self, config: NodeConfig, name: str) -> None:
        self._config = config
        self.jvm = config.jvm
        self.name = name
        self.names = [name]
        """The listener's name, followed by that of the listener whose settings it inherits, if any."""
        if name not in config.security_map:
            names = (one.name for one in config.client_listeners or config.listeners)
            others = (config.security_of(name) for name in names if name not in PRIVATE_LISTENERS)
            self.names.append(max(others, key=ListenerSecurity._rank).name)
        self.protocol = config.security_map[self.names[-1]]
        self.uses_tls = self.protocol in ("SSL", "SASL_SSL")
        self.uses_sasl = self.protocol in ("SASL_PLAINTEXT", "SASL_SSL")

    @property
    def authenticates_clients(self) -> bool:
        """Whether every client must authenticate, by SASL or by a certificate."""
        return self.uses_sasl or (self.uses_tls and self.value("ssl.client.auth") == "required")

    @property
    def is_inter_broker(self) -> bool:
        """Whether this is the inter-broker listener. A standalone node has one only if its settings name it."""
        config = self._config
        is_named = config.is_set("inter.broker.listener.name") or config.is_set(
            "security.inter.broker.protocol"
        )
        return self.name == config.inter_broker_listener_name and (is_named or not config.is_standalone)

    def _rank(self) -> tuple[bool, ...]:
        knows, is_for_clients = self.authenticates_clients, not self.is_inter_broker
        return knows, knows and is_for_clients, self.uses_tls, self.uses_sasl, is_for_clients

    def name_of(self, setting: str, mechanism: str = "") -> str:
        """Returns the name, with any listener prefix, under which the value of a setting for this listener is set."""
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

    def possible_passwords(self, setting: str) -> list[str]:
        """Returns the store passwords to try: two if backslashes from the environment may be literal or escapes."""
        text = self.text(setting)
        return [text, *filter(None, [self._config.alternative_passwords.get(text)])]

    def text(self, setting: str, mechanism: str = "") -> str:
        """Returns a setting's value as text, empty if it has none. A password stays a `Secret`."""
        value = self.value(setting, mechanism)
        return value if isinstance(value, str) else format_value(value) or ""


def _without_last_slash(directory: str) -> str:
    return directory.rstrip("/") or directory[:1]


def _store_url(text: str) -> str:
    """Return the URL of a bucket or an absolute folder. It is stored and shown, so it may have no secret."""
    if not text:
        return ""
    refused = "odradek.remote.storage.url must be a folder or s3://BUCKET/PREFIX"
    is_folder = os.path.isabs(text) or ":" not in text.partition("/")[0]
    if not is_folder and re.search("[@?]", text):
        advice = "keys belong in the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        raise ConfigError(f"{refused}, without a user, a password or a query: {advice}")
    if text.startswith(("'", '"')):
        raise ConfigError(f"{refused}, but is {text}")
    if is_folder:
        return os.path.abspath(os.path.expanduser(text))
    if not text.lower().startswith("s3://"):
        advice = "give a folder as a plain path, and another server than Amazon's in AWS_ENDPOINT_URL_S3"
        raise ConfigError(f"{refused}, but is {text}: {advice}")
    return text.rstrip("/")


def check_dynamic(name: str, text: str, *, per_broker: bool) -> None:
    """Raises `ConfigError` unless a setting may be changed to `text` while the node runs, for one broker or for all.

    An unknown name is accepted unless it is misspelt, because it may belong to a plugin or a tool."""
    if reason := misspelling(name):
        raise ConfigError(reason)
    if name.startswith(PROVIDERS) or re.search(REFERENCE, text):
        raise ConfigError(
            f"{name} cannot be set so while the node runs: config providers work only at its start"
        )
    known = broker_definition(name)
    if known is not None and known.update_mode is UpdateMode.READ_ONLY:
        raise ConfigError(f"{name} cannot be changed while the node runs")
    if name in PER_LISTENER:
        raise ConfigError(f"{name} can be changed for single listeners only, as listener.name.NAME.{name}")
    if re.search(r"(^|\.)sasl\.", name) and (known or name.startswith(LISTENER_PREFIX)):
        raise ConfigError(f"{name} is read only at the start: change it in the file, and restart the node")
    definition = definition_of(name)
    if definition is None:
        is_of_broker = name.startswith(LISTENER_PREFIX)
    else:
        is_of_broker = definition.update_mode is not UpdateMode.CLUSTER_WIDE
        definition.value.parse(text)
    if is_of_broker and not per_broker:
        raise ConfigError(f"{name} can be changed for single brokers only, not for all of them")


def _check_standalone(settings: Mapping[str, str]) -> None:
    """Refuses, on a node without `process.roles`, the settings that need it."""
    if settings.get("zookeeper.connect", "").strip():
        raise ConfigError(
            "zookeeper.connect without process.roles is a configuration for Kafka with ZooKeeper, which Odradek does"
            " not need: remove zookeeper.connect for a node on its own; for one of several, set"
            " process.roles=broker,controller, node.id, controller.quorum.bootstrap.servers=host:9093,... and"
            " controller.listener.names=CONTROLLER, and add CONTROLLER://:9093 to listeners"
        )
    for name in _ROLE_SETTINGS:
        if settings.get(name, "").strip():
            raise ConfigError(
                f"{name} needs process.roles, which is missing: set process.roles=broker,controller"
            )


def _validate(config: NodeConfig) -> None:
    """Raises `ConfigError` for a combination of settings that is not allowed. Single values are checked earlier.

    Source: the rules of Kafka 4.4.0's KafkaConfig for KRaft. One difference: a listener on 0.0.0.0 needs no
    `advertised.listeners`, because clients are told the address that they used."""
    _check_identity(config)
    if not config.is_standalone:
        _check_quorum(config)
        _check_controller_listeners(config)
    _check_broker_listeners(config)
    _check_security(config)
    _check_limits(config)
    _check_ordered(config)


def _check_identity(config: NodeConfig) -> None:
    if (
        config.is_set("node.id")
        and config.is_set("broker.id")
        and config.value("broker.id") != config.node_id
    ):
        raise ConfigError(
            f"node.id={config.node_id} and broker.id={config.value('broker.id')} must be the same"
        )
    if config.node_id < 0:
        raise InvalidValueError("broker.id", str(config.node_id), "expected a whole number, at least 0")


def _check_quorum(config: NodeConfig) -> None:
    voters = [voter.node_id for voter in config.quorum_voters]
    if not voters and not config.quorum_bootstrap_servers:
        raise ConfigError(
            "controller.quorum.bootstrap.servers is missing: with process.roles it names the controllers, such as"
            " localhost:9093"
        )
    if voters and config.is_controller and config.node_id not in voters:
        raise ConfigError(
            f"controller.quorum.voters has the ids {voters}, but not node.id={config.node_id}, which has the"
            " role controller"
        )
    if config.node_id in voters and not config.is_controller:
        raise ConfigError(
            f"controller.quorum.voters has node.id={config.node_id}, which does not have the role controller"
        )


def _check_controller_listeners(config: NodeConfig) -> None:
    if not config.controller_listener_names:
        raise ConfigError(
            "controller.listener.names is missing: with process.roles it names the controllers' listener"
        )
    names = {listener.name for listener in config.listeners}
    missing = [name for name in config.controller_listener_names if name not in names]
    if config.is_controller and missing:
        raise ConfigError(
            f"controller.listener.names has {', '.join(missing)}, which listeners does not have"
        )
    for name in config.controller_listener_names:
        if name not in config.security_map:
            raise ConfigError(
                f"controller.listener.names has {name}, which has no security protocol in"
                " listener.security.protocol.map: add it there as the controllers have it"
            )
    if not config.is_controller and config.controller_listeners:
        raise ConfigError(
            f"listeners has {config.controller_listeners[0].name}, a controller listener, on a node without"
            " the role controller"
        )
    if not config.is_broker:
        if config.client_listeners:
            raise ConfigError(
                f"listeners has {config.client_listeners[0].name}, which is not in controller.listener.names,"
                " on a node with process.roles=controller"
            )
        if config.is_set("inter.broker.listener.name") and config.inter_broker_listener_name in names:
            raise ConfigError("inter.broker.listener.name is a controller listener")


def _check_broker_listeners(config: NodeConfig) -> None:
    if config.is_set("inter.broker.listener.name") and config.is_set("security.inter.broker.protocol"):
        raise ConfigError(
            "inter.broker.listener.name and security.inter.broker.protocol cannot be used together"
        )
    names = [listener.name for listener in config.client_listeners]
    all_names = {listener.name for listener in config.listeners} | set(config.controller_listener_names)
    unknown = [name for name in config.advertised_listeners if name not in all_names]
    if unknown:
        raise ConfigError(f"advertised.listeners has {', '.join(unknown)}, which listeners does not have")
    for listener in config.advertised_listeners.values():
        if listener.host in ("0.0.0.0", "::"):
            raise ConfigError(
                f"advertised.listeners has {listener.address}, an address that no client can connect to"
            )
    if not config.is_broker:
        return
    if not names:
        raise ConfigError(
            "listeners has no listener for clients: all of them are in controller.listener.names"
        )
    advertised = [name for name in config.advertised_listeners if name in names] or names
    if config.advertised_listeners and not any(name in names for name in config.advertised_listeners):
        raise ConfigError("advertised.listeners has no listener for clients")
    if config.inter_broker_listener_name not in advertised:
        raise ConfigError(
            f"brokers reach each other at the listener {config.inter_broker_listener_name} (inter.broker.listener.name"
            f" or security.inter.broker.protocol), but this node advertises only {', '.join(advertised)}"
        )


def _check_security(config: NodeConfig) -> None:
    if config.is_broker and not config.is_standalone:
        _check_mechanism(config, config.inter_broker_listener_name, "sasl.mechanism.inter.broker.protocol")
    if config.is_controller and not config.is_alone:
        _check_mechanism(config, config.controller_listener_names[0], "sasl.mechanism.controller.protocol")
    name = "connection.failed.authentication.delay.ms"
    delay, idle = config.value(name), config.connections_max_idle_ms
    if config.is_set(name) and isinstance(delay, int) and 0 <= idle <= delay:
        raise InvalidValueError(
            name, str(delay), f"expected less than connections.max.idle.ms, which is {idle}"
        )


def _check_mechanism(config: NodeConfig, listener: str, setting: str) -> None:
    """Checks that a listener between nodes enables the SASL mechanism with which nodes log in to it."""
    security = config.security_of(listener)
    enabled_by = security.name_of("sasl.enabled.mechanisms")
    enabled, mechanism = config.elements(enabled_by), str(config.value(setting))
    if security.uses_sasl and mechanism.upper() not in map(str.upper, enabled):
        raise ConfigError(
            f"nodes log in at the listener {listener} with {setting}={mechanism}, but {enabled_by} has only"
            f" {', '.join(enabled)}"
        )


def _check_limits(config: NodeConfig) -> None:
    queued, largest = config.queued_max_request_bytes, config.socket_request_max_bytes
    if 0 < queued < largest:
        allowed = f"expected -1, or at least socket.request.max.bytes, which is {largest}"
        raise InvalidValueError("queued.max.request.bytes", str(queued), allowed)
    overrides = config.max_connections_per_ip_overrides
    if config.max_connections_per_ip == 0 and not overrides:
        allowed = "0 needs exceptions in max.connections.per.ip.overrides"
        raise InvalidValueError("max.connections.per.ip", "0", allowed)
    for name in ("log.retention.ms", "log.retention.minutes", "log.retention.hours"):
        if config.value(name) == 0:
            raise InvalidValueError(name, "0", "expected -1 for no limit, or at least 1")
    for name, least in (("log.roll.ms", 1), ("log.roll.jitter.ms", 0)):
        value = config.value(name)
        if isinstance(value, int) and value < least:
            raise InvalidValueError(name, str(value), f"expected at least {least}")
    protocols = config.elements("group.coordinator.rebalance.protocols")
    if "classic" not in protocols:
        raise InvalidValueError(
            "group.coordinator.rebalance.protocols", ",".join(protocols), "the list must contain classic"
        )


def _check_ordered(config: NodeConfig) -> None:
    for lower, upper in _ORDERED:
        sources = (one.source for name in (lower, upper) for one in config.set_values(name))
        if lower.startswith("group.") and any(
            one is not ConfigSource.STATIC_BROKER_CONFIG for one in sources
        ):
            continue  # `group_configs` checks a dynamic value against the brokers' bounds, and clamps it
        low, high = config.value(lower), config.value(upper)
        assert isinstance(low, int) and isinstance(high, int), (lower, upper)
        if low > high and (config.is_set(lower) or not config.is_set(upper)):
            raise InvalidValueError(lower, str(low), f"expected at most {upper}, which is {high}")
        if low > high:
            raise InvalidValueError(upper, str(high), f"expected at least {lower}, which is {low}")
    for kind in ("consumer", "share", "streams"):
        interval, timeout = f"group.{kind}.heartbeat.interval.ms", f"group.{kind}.session.timeout.ms"
        low, high = config.value(interval), config.value(timeout)
        assert isinstance(low, int) and isinstance(high, int), (interval, timeout)
        if low >= high:
            raise InvalidValueError(interval, str(low), f"expected less than {timeout}, which is {high}")
