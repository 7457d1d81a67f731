"""Loads a node's configuration from server.properties, the environment and the command line.

The command line overrides the environment, which overrides the file. Every error and warning says where its settings
were given, and none shows a password."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from odradek.common import text_files
from odradek.common.addresses import format_address
from odradek.common.setting_rules import warning_of_unit, without_unit
from odradek.node.config import jvm
from odradek.node.config.default_ports import default_port_settings
from odradek.node.config.definitions import definition_of, is_password
from odradek.node.config.environment import (
    add_environment,
    add_jaas_file,
    refuse_bitnami_security,
    refuse_rabbitmq_password,
)
from odradek.node.config.ignored import StartupNote, notes_on_ignored
from odradek.node.config.listeners import HTTP_LISTENER, NON_KAFKA_LISTENERS, ListenerConfig, parse_address
from odradek.node.config.locations import GivenSetting, hints, with_locations
from odradek.node.config.misspelt import refuse_misspelt
from odradek.node.config.mistakes import super_user_warnings
from odradek.node.config.node_config import NodeConfig
from odradek.node.config.properties import is_damaged, read_properties
from odradek.node.config.providers import PROVIDERS, REFERENCE, ProvidedSecret, fill_in
from odradek.node.config.temporary_dirs import uses_default_dir
from odradek.proto.kafka.config_types import OF_NAMES, ConfigError, ConfigType, Secret, split_list

_GRPC_SETTING: Final = "odradek.grpc.listener"
GRPC_PORT: Final = 50051
_HTTP_SETTING: Final = "odradek.http.listener"
HTTP_PORT: Final = 9644
_PLACES: Final = ("--data", "--listen", "--grpc", "--processes")
"""The options that a node may have and still count as one without a configuration."""
_NUMBERS: Final = (ConfigType.SHORT, ConfigType.INT, ConfigType.LONG)
_DOTTED_NAME: Final = r"[\w-]+(\.[\w-]+)+|listeners"
#: Invisible characters that get pasted along with a value. No setting has a use for them.
_INVISIBLE: Final = "[\xad\u200b\u200e\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff]"


class LoadedConfig(NamedTuple):
    """The result of `load_config`: the configuration, the notes to log, and where each setting was given."""

    config: NodeConfig
    notes: tuple[StartupNote, ...]
    given: Mapping[str, GivenSetting]

    def explain(self, message: str) -> str:
        """Appends to an error message the file line, variable or option that set each setting which it names."""
        return with_locations(message, self.given)


def load_config(
    *,
    file: str | None = None,
    environ: Mapping[str, str] | None = None,
    assignments: Sequence[str] = (),
    data: str | None = None,
    listen: str | None = None,
    grpc: str | None = None,
    processes: str | None = None,
) -> LoadedConfig:
    """Builds the `NodeConfig` of a node that starts. Raises `ConfigError` with a sentence for the operator.

    `file` is the path of a server.properties, and `assignments` are name=value, of which the last for a name wins.
    `data` replaces log.dirs, `listen` (host:port) the client listeners, `grpc` odradek.grpc.listener, and `processes`
    odradek.processes. A node without process.roles serves gRPC and the console by default."""
    notes: list[StartupNote] = []
    given = {} if file is None else _read(file, notes)
    environ = environ or {}
    alternative_passwords: dict[str, str] = {}
    notes += add_environment(given, environ, alternative_passwords)
    properties = jvm.read_arguments(environ)
    assigned = parse_assignments(assignments)
    given |= {name: GivenSetting(text, "--set") for name, text in assigned.items()}
    notes += add_jaas_file(given, properties)
    as_written = dict(given)
    try:
        notes += _fill_in(given, environ)
        if data is not None:
            _refuse_both("--data", "log.dirs", assigned)
            if not data.strip() or "," in data:
                raise ConfigError(f"--data {data}: expected one directory, without a comma in its name")
            given.pop("log.dir", None)
            given["log.dirs"] = GivenSetting(data, "--data")
        if listen is not None:
            _refuse_both("--listen", "listeners", assigned)
            given["listeners"] = GivenSetting(_listeners(listen, given), "--listen")
        given |= _of_option("--grpc", _GRPC_SETTING, grpc, assigned)
        given |= _of_option("--processes", "odradek.processes", processes, assigned)
        for name, one in given.items():
            _check_text(name, one)
        notes += _convert_units(given)
        settings = {name: one.text for name, one in given.items()}
        if "process.roles" not in settings:
            has_settings = file is not None or any(one.source not in _PLACES for one in given.values())
            settings = _default_listeners(NodeConfig(settings), has_settings=has_settings) | settings
        of_jvm = {name: one.text for name, one in properties.items()}
        config = NodeConfig(settings, jvm=of_jvm, alternative_passwords=alternative_passwords)
        listeners = [*config.security_map, *NON_KAFKA_LISTENERS]
        refuse_misspelt(as_written, listeners)
        if any(protocol.endswith("SSL") for protocol in _protocols_in_use(config)):
            jvm.refuse_revocation(properties)
        _check_locale(config)
        refuse_bitnami_security([one.protocol for one in config.listeners], environ)
        refuse_rabbitmq_password(config, environ)
    except ConfigError as error:
        raise ConfigError(with_locations(str(error), given)) from error
    on_names = notes_on_ignored(settings, listeners)
    notes += (StartupNote(is_warning, with_locations(text, given)) for is_warning, text in on_names)
    for name in ("broker.rack", "odradek.cluster.id"):
        # Only a warning: as in Kafka, even an odd value works if all nodes have the same.
        if (text := settings.get(name, "").strip()) and hints(text):
            notes.append(
                StartupNote(True, with_locations(f"{name}={text} is used exactly as written", given))
            )
    notes.extend(StartupNote(True, with_locations(text, given)) for text in _unreachable(config))
    notes.extend(StartupNote(True, with_locations(text, given)) for text in _unusual_spaces(settings))
    notes.extend(_inherited_security(config))
    notes.extend(_temporary_data(config))
    doubts = super_user_warnings(settings.get("super.users", ""))
    notes.extend(StartupNote(True, with_locations(text, given)) for text in doubts)
    return LoadedConfig(config, tuple(notes), given | {f"-D{name}": one for name, one in properties.items()})


def intended_log_format(file: str | None, environ: Mapping[str, str], assignments: Sequence[str]) -> str:
    """Returns `odradek.log.format` from those sources that can be read, for the error of a failed `load_config`."""
    given: dict[str, GivenSetting] = {}
    with suppress(ConfigError):
        if file is not None and os.path.isfile(file):  # a pipe cannot be read again
            given = _read(file, [])
    with suppress(ConfigError):
        add_environment(given, environ, {})
    settings = {name: one.text for name, one in given.items()}
    for assignment in assignments:
        with suppress(ConfigError):
            settings |= parse_assignments([assignment])
    return settings.get("odradek.log.format", "text").strip()


def _protocols_in_use(config: NodeConfig) -> list[str]:
    names = [*(one.name for one in config.listeners), *config.controller_listener_names, *NON_KAFKA_LISTENERS]
    return [config.security_of(name).protocol for name in names]


def _fill_in(given: dict[str, GivenSetting], environ: Mapping[str, str]) -> Iterator[StartupNote]:
    """Resolves config provider references such as `${file:...}`, and yields a warning for each unresolved one."""
    settings = {name: one.text for name, one in given.items()}
    for name in filter(definition_of, settings):
        text = fill_in(name, settings, environ)
        given[name] = given[name]._replace(text=text)
        has_placeholder = is_password(name) and re.search(r"\$\{[\w.-]+\}", settings[name])
        if has_placeholder or (re.search(REFERENCE, text) and not isinstance(text, ProvidedSecret)):
            warning = f"{name} is used as written: its ${{...}} names no provider of {PROVIDERS}"
            yield StartupNote(True, with_locations(warning, given))


def _convert_units(given: dict[str, GivenSetting]) -> Iterator[StartupNote]:
    """Replaces values such as 7d by the numbers that their settings take, and warns of a unit that seems forgotten."""
    for name, one in given.items():
        known = definition_of(name)
        if known is None or known.value.type not in _NUMBERS or hints(one.text):
            continue
        is_secret = isinstance(one.text, Secret)
        try:
            number = without_unit(name, one.text)
        except ValueError as error:
            if is_secret:
                continue  # the setting's own check refuses the value without showing it
            raise ConfigError(str(error)) from None
        given[name] = one._replace(text=type(one.text)(number))
        if not is_secret and (warning := warning_of_unit(name, one.text)):
            yield StartupNote(True, with_locations(warning, given))


def _inherited_security(config: NodeConfig) -> Iterator[StartupNote]:
    """Yields startup notes that say which client listener's security settings the other protocols inherit."""
    addresses = config.grpc_listener, config.http_listener, config.amqp_listener, config.aws_listener
    for name, address in zip(NON_KAFKA_LISTENERS, addresses, strict=True):
        followed = config.security_of(config.security_of(name).names[-1])
        if (
            address
            and len(config.client_listeners) > 1
            and followed.name != name
            and followed.protocol != "PLAINTEXT"
        ):
            text = f"the {name} listener is secured like the listener {followed.name} ({followed.protocol})"
            if followed.is_inter_broker:
                text += (
                    ", which is the inter-broker listener, because the others ask for neither a login nor a"
                    f" certificate: name {name} in listener.security.protocol.map to give it settings of its own"
                )
            yield StartupNote(followed.is_inter_broker, text)


def _temporary_data(config: NodeConfig) -> Iterator[StartupNote]:
    """Yields a warning if a node keeps its data in Kafka's default directory, which is under /tmp."""
    if uses_default_dir(config):
        yield StartupNote(
            True,
            f"log.dirs is not set, so the data is in {config.log_dirs[0]}, which a reboot may erase. To keep the"
            " data, stop the node, move that directory, and set log.dirs to its new path",
        )


def _unusual_spaces(settings: Mapping[str, str]) -> Iterator[str]:
    for name, text in settings.items():
        if name.endswith(OF_NAMES) and (space := re.search(r"[^\S\0- ]", text)):
            yield f"{name} has the space U+{ord(space[0]):04X}, which counts as a part of the name beside it"


def _unreachable(config: NodeConfig) -> Iterator[str]:
    """Yields a warning if this node's port in `controller.quorum.voters` is not that of its controller listener."""
    ports = [listener.port for listener in config.controller_listeners]
    for voter in () if config.is_alone else config.quorum_voters:
        if voter.node_id == config.node_id and voter.port not in ports and 0 not in ports:
            yield (
                f"controller.quorum.voters has port {voter.port} for this node, but its controller listener has"
                f" port {ports[0]}: other nodes connect only if port {voter.port} is forwarded"
            )


def parse_assignments(assignments: Sequence[str]) -> dict[str, str]:
    """Parses the name=value arguments of `--set`. Raises `ConfigError`."""
    settings: dict[str, str] = {}
    for assignment in assignments:
        name, separator, value = assignment.partition("=")
        if not separator or not re.fullmatch(r"\s*[^\s:]+\s*", name):
            start = re.sub(r"(?s)(?<=\S)[\s:].*|=.+", "...", assignment)  # the rest may be a password
            raise ConfigError(f"--set {start}: expected name=value, for example num.partitions=3")
        settings[name.strip()] = value
    return settings


def _listeners(listen: str, given: Mapping[str, GivenSetting]) -> str:
    """Returns `listeners` for `--listen`: one client listener at that address, and the configured controller ones."""
    host, port = parse_address("--listen", listen)
    names, listeners = (
        split_list(given[name].text) if name in given else ()
        for name in ("controller.listener.names", "listeners")
    )
    controllers = {name.upper() for name in names}
    by_name = [(element.partition("://")[0].upper(), element) for element in listeners]
    client = next((name for name, _ in by_name if name not in controllers), "PLAINTEXT")
    kept = [element for name, element in by_name if name in controllers]
    return ",".join([f"{client}://{format_address(host, port)}", *kept])


def _default_listeners(config: NodeConfig, *, has_settings: bool) -> dict[str, str]:
    """Returns the settings of the listeners beside Kafka's that a standalone node has without asking for them.

    They are not required: a default port may be in use, for example by a second node, and that must not stop the start.
    """
    settings = default_port_settings(config, has_settings=has_settings)
    if not config.is_set(_GRPC_SETTING):
        settings[_GRPC_SETTING] = _default_grpc_address(config.client_listeners)
        settings["odradek.grpc.required"] = "false"
    if not config.is_set(_HTTP_SETTING):
        settings[_HTTP_SETTING] = _default_http_address(config)
        settings["odradek.http.required"] = "false"
        # No earlier release had this listener for metrics, so it has the console in a cluster of any age.
        settings["odradek.http.api"] = config.http_api
    return settings


def _default_http_address(config: NodeConfig) -> str:
    """Returns the default of odradek.http.listener. It is for this machine only, wherever the clients' listener is."""
    is_off = config.http_api == "off" and not config.schema_registry.startswith("read-")
    # A Kafka listener named HTTP would lend the console its security, although another may be stricter.
    if is_off or any(one.name == HTTP_LISTENER for one in config.listeners):
        return ""
    # Binding would not notice the node's own listeners, which begin to listen later.
    taken = [one.port for one in config.listeners] + (
        [config.grpc_listener[1]] if config.grpc_listener else []
    )
    is_usual = HTTP_PORT not in taken and all(one.port for one in config.client_listeners[:1])
    return format_address("127.0.0.1", HTTP_PORT if is_usual else 0)


def _default_grpc_address(clients: Sequence[ListenerConfig]) -> str:
    """Returns the default of odradek.grpc.listener: the host of the first client listener, with port 50051."""
    if not clients:
        return ""
    # If the client listener takes any free port, so does gRPC, so that nodes in tests do not collide.
    return format_address(clients[0].host or "0.0.0.0", GRPC_PORT if clients[0].port else 0)


def _of_option(
    option: str, name: str, text: str | None, assigned: Mapping[str, str]
) -> dict[str, GivenSetting]:
    if text is None:
        return {}
    _refuse_both(option, name, assigned)
    return {name: GivenSetting(text, option)}


def _refuse_both(option: str, name: str, given: Mapping[str, str]) -> None:
    if name in given:
        raise ConfigError(f"{option} and --set {name} cannot be used together")


def _check_text(name: str, given: GivenSetting) -> None:
    """Raises `ConfigError` if a setting is not valid UTF-8, or its value has invisible characters."""
    if is_damaged(name + given.text):
        if given.line is None:
            raise ConfigError(
                f"the value of {name} is not text in UTF-8, or the locale is not: set LC_ALL=C.UTF-8"
            )
        raise ConfigError(
            f"{given.location} is not text in UTF-8: save it as UTF-8, or write \\uXXXX for a character"
        )
    if (hidden := re.search(_INVISIBLE, given.text)) is not None:
        raise ConfigError(
            f"{name} has an invisible character (U+{ord(hidden[0]):04X}) in its value: type the value again"
        )


def _check_locale(config: NodeConfig) -> None:
    """Raises `ConfigError` if the name of a data directory cannot be encoded in this process's locale."""
    for name, directories in (
        ("log.dirs", config.log_dirs),
        ("metadata.log.dir", (config.metadata_log_dir,)),
    ):
        for directory in directories:
            try:
                os.fsencode(directory)
            except UnicodeEncodeError:
                raise ConfigError(
                    f"{name}={directory} has characters that the locale of this process lacks: set LC_ALL=C.UTF-8"
                ) from None


def _read(file: str, notes: list[StartupNote]) -> dict[str, GivenSetting]:
    """Reads the settings of a properties file, and adds warnings about its lines to `notes`."""
    try:
        text = text_files.read(file)
    except OSError as error:
        raise ConfigError(f"--config {file}: {error.strerror}") from None
    given: dict[str, GivenSetting] = {}
    last = ""
    try:
        for name, value, line in read_properties(text):
            if is_password(last) and not re.fullmatch(_DOTTED_NAME, name):
                # Probably the rest of a key or a JAAS entry. As an unknown setting it would be logged and described.
                advice = f"if it belongs to {last}, end the line before it with a backslash"
                notes.append(
                    StartupNote(True, f"line {line} of {file} is not a setting and is ignored: {advice}")
                )
                continue
            last = name
            if name in given and given[name].text != value:
                lines = f"lines {given[name].line} and {line} of {file}"
                notes.append(StartupNote(True, f"{name} is set in {lines}: the last value counts"))
            given[name] = GivenSetting(value, file, line)
    except ConfigError as error:
        raise ConfigError(f"--config {file}: {error}") from None
    if not given:
        notes.append(StartupNote(True, f"--config {file}: the file has no settings"))
    return given
