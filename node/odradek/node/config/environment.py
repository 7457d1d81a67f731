"""Reads settings from environment variables, as the container images of Apache Kafka, Confluent and Bitnami do.

`KAFKA_` or Bitnami's `KAFKA_CFG_` is dropped, the rest is lower-cased, `_` is a dot, `__` an underscore, `___` a dash.
`CLUSTER_ID` (or Bitnami's two names for it) sets the cluster id for formatting new directories. Variables for the JVM,
log4j or the image itself, and those that Kubernetes sets for a service called kafka, are ignored. A few others supply a
setting indirectly: they name a file in /etc/kafka/secrets, or are arguments of the JVM or of `kafka-storage format`."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Final

from odradek.common.addresses import is_loopback
from odradek.node.config import jvm
from odradek.node.config.backslashes import read_value
from odradek.node.config.ignored import StartupNote
from odradek.node.config.listeners import AMQP_LISTENER
from odradek.node.config.locations import GivenSetting
from odradek.node.config.node_config import NodeConfig
from odradek.node.config.properties import unescape
from odradek.node.config.providers import ProvidedSecret, read_secret
from odradek.proto.kafka.config_types import ConfigError, Secret

CLUSTER_ID: Final = "odradek.cluster.id"
_CLUSTER_IDS: Final = ("KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "CLUSTER_ID")
_JAAS_FILE: Final = "odradek.sasl.jaas.file"
_STORE_PASSWORDS: Final = ("ssl.key.password", "ssl.keystore.password", "ssl.truststore.password")

SECRETS_DIR: Final = "/etc/kafka/secrets"
#: Variables that name a file in SECRETS_DIR: a key store, or a file that holds a password.
_SECRET_FILES: Final = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}
#: Bitnami's unsupported security variables for SASL and for SSL listeners, each with the settings to use instead.
_OF_BITNAMI: Final = {
    "SASL": (
        r"KAFKA_(CLIENT|INTER_BROKER|CONTROLLER)_(USER|PASSWORD)S?(_FILE)?",
        "listener.name.NAME.MECHANISM.sasl.jaas.config",
    ),
    "SSL": (
        r"KAFKA_(CERTIFICATE_PASSWORD(_FILE)?|TLS_.*)",
        "ssl.keystore.location, ssl.client.auth and so on",
    ),
}
#: The variables that configure RabbitMQ's images, each with what to do instead. Its clients read others.
_OF_RABBITMQ: Final = {
    r"RABBITMQ_DEFAULT_(USER|PASS)(_FILE)?": (
        "the first users come from KAFKA_ODRADEK_SCRAM_USERS, see docs/secure/authentication.md"
    ),
    r"RABBITMQ_DEFAULT_VHOST": "every virtual host exists without being created",
    r"RABBITMQ_(LOAD_DEFINITIONS|DEFINITIONS_FILE|(ADVANCED_)?CONFIG_FILES?|SERVER_ADDITIONAL_ERL_ARGS)": (
        "to load a definitions file, set KAFKA_ODRADEK_DEFINITIONS to its path"
    ),
    r"RABBITMQ_(SSL|MANAGEMENT_SSL)_\w+": "to use TLS, see docs/secure/security.md",
}
_RABBITMQ_PASSWORDS: Final = ("RABBITMQ_DEFAULT_PASS", "RABBITMQ_DEFAULT_PASS_FILE")
#: The same in Bitnami's image of RabbitMQ. A developer's shell may have these for a client.
_BITNAMI_RABBITMQ_PASSWORDS: Final = ("RABBITMQ_PASSWORD", "RABBITMQ_PASSWORD_FILE")
_ERLANG_ARGUMENTS: Final = "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"
#: The variables with which RabbitMQ's images load a definitions file, each with the values that do so.
_LOADS_DEFINITIONS: Final = {
    _ERLANG_ARGUMENTS: r"load_definitions",
    "RABBITMQ_LOAD_DEFINITIONS": r"(?i)^(yes|true|1)$",
}

#: Variables of the images, their start scripts, and of Kubernetes service links.
_NOT_SETTINGS: Final = (
    r"KAFKA_(HOME|VERSION|DEBUG|DEBUG_.*|USER|(.*_)?OPTS?|LOG4J_.*|TOOLS_LOG4J_.*|JMX_.*|CLASSPATH|MODE"
    r"|SERVICE_(HOST|PORT).*|PORT|PORT_[0-9]+_.*"
    r"|(KRAFT_)?CLUSTER_ID|ENABLE_KRAFT|SKIP_KRAFT_STORAGE_INIT|(CLIENT|INTER_BROKER|CONTROLLER)_(USER|PASSWORD)S?"
    r"|CLIENT_LISTENER_NAME|CERTIFICATE_PASSWORD|TLS_.*|(BASE|VOLUME|DATA|CONF|MOUNTED_CONF|CERTS|INITSCRIPTS)_DIR"
    r"|CONF_FILE|DAEMON_.*|CUB_ZK_TIMEOUT|(NODE_ID|CONTROLLER_QUORUM_VOTERS)_COMMAND"
    r"|SSL_(KEY|KEYSTORE|TRUSTSTORE)_(FILENAME|CREDENTIALS)|(.*_)?(CLUSTER_ID|PASSWORDS?|USERS?|OPTS)_FILE)"
)


def variable_to_name(variable: str) -> str:
    """Converts a variable's name, without its `KAFKA_` prefix, to a setting's name: `LOG_DIRS` is `log.dirs`."""
    return variable.lower().replace("_", ".").replace("...", "-").replace("..", "_")


def variables_by_setting(environ: Mapping[str, str]) -> dict[str, str]:
    """Maps each setting to its environment variable. `KAFKA_X` wins over `KAFKA_CFG_X`."""
    cluster_id = next((variable for variable in _CLUSTER_IDS if environ.get(variable)), None)
    found = {} if cluster_id is None else {CLUSTER_ID: cluster_id}
    plain: dict[str, str] = {}
    for variable in environ:
        if not variable.startswith("KAFKA_") or re.fullmatch(_NOT_SETTINGS, variable):
            continue
        if variable.startswith("KAFKA_CFG_"):
            found[variable_to_name(variable.removeprefix("KAFKA_CFG_"))] = variable
        else:
            plain[variable_to_name(variable.removeprefix("KAFKA_"))] = variable
    return found | plain


def add_environment(
    given: dict[str, GivenSetting], environ: Mapping[str, str], alternative_passwords: dict[str, str]
) -> list[StartupNote]:
    """Overrides the settings in `given` with those of the environment. Raises `ConfigError`.

    Backslashes in a key store or trust store password may be literal or escapes. The variant that is not chosen goes to
    `alternative_passwords`, so that both are tried."""
    notes = [StartupNote(True, text) for text in jvm.warnings(environ)]
    notes += _notes_on_rabbitmq(environ)

    def value_of(name: str, text: str, variable: str) -> str:
        value, note = read_value(name, text, variable)
        if name.endswith(_STORE_PASSWORDS) and "\\" in text:
            with suppress(ConfigError):  # a malformed escape leaves only the literal reading
                alternative_passwords[Secret(value.strip())] = Secret(
                    (unescape(text) if value == text else text).strip()
                )
        elif note is not None:
            notes.append(note)
        return value

    for name, variable in variables_by_setting(environ).items():
        given[name] = GivenSetting(value_of(name, environ[variable], variable), variable)
    _add_secret_files(given, environ, value_of)
    for voters in re.findall(r"--initial-controllers[=\s]+(\S+)", environ.get("STORAGE_FORMAT_ARGS", "")):
        without_directories = re.sub(r":[\w-]{22}(?=,|$)", "", voters.strip("\"'"))
        given.setdefault("controller.quorum.voters", GivenSetting(without_directories, "STORAGE_FORMAT_ARGS"))
    return notes


def _notes_on_rabbitmq(environ: Mapping[str, str]) -> list[StartupNote]:
    notes = []
    for pattern, instead in _OF_RABBITMQ.items():
        if found := sorted(
            one for one in environ if one.startswith("RABBITMQ_") and re.fullmatch(pattern, one)
        ):
            notes.append(StartupNote(True, f"Odradek ignores {', '.join(found)}: {instead}"))
    return notes


def add_jaas_file(
    given: dict[str, GivenSetting], properties: Mapping[str, GivenSetting]
) -> list[StartupNote]:
    """Uses `-Djava.security.auth.login.config` as the JAAS file. Warns instead if a setting names another one."""
    if (argument := properties.get(jvm.JAAS_FILE)) is None:
        return []
    path = argument.text.lstrip("=").strip("\"'")
    with suppress(KeyError):  # an unknown ${name} is reported later, by a listener that needs the file
        path = jvm.expand(path, {name: one.text for name, one in properties.items()})
    if path.startswith("file:"):
        from urllib.parse import unquote

        path = unquote(re.sub(r"^file:(//(localhost)?(?=/))?", "", path))
    if given.setdefault(_JAAS_FILE, GivenSetting(path, argument.source)).text.strip() == path:
        return []
    return [StartupNote(True, f"-D{jvm.JAAS_FILE} in {argument.source} has no effect beside {_JAAS_FILE}")]


def _add_secret_files(
    given: dict[str, GivenSetting], environ: Mapping[str, str], value_of: Callable[[str, str, str], str]
) -> None:
    # The images use these variables only if a listener's name ends in SSL. Otherwise they are only a fallback here.
    is_needed = "SSL://" in environ.get("KAFKA_ADVERTISED_LISTENERS", "")
    asks_clients = "requ" in environ.get("KAFKA_SSL_CLIENT_AUTH", "")
    for variable, name in _SECRET_FILES.items():
        path = f"{SECRETS_DIR}/{environ.get(variable, '')}"
        wins = is_needed and (asks_clients or "TRUSTSTORE" not in variable)
        if environ.get(variable) and (wins or (name not in given and os.path.exists(path))):
            try:
                is_store = name.endswith("location")  # otherwise a password, read like a variable's value
                text = path if is_store else ProvidedSecret(value_of(name, read_secret(path), path))
                given[name] = GivenSetting(text, variable)
            except ConfigError as error:
                raise ConfigError(f"{variable}: {error}") from None


def refuse_rabbitmq_password(config: NodeConfig, environ: Mapping[str, str]) -> None:
    """Raises `ConfigError` if a variable of RabbitMQ's images brings users, and AMQP would accept any.

    The node enforces no such password, because the other protocols reach the same messages and would stay open."""
    if not config.is_broker or not config.amqp_listener or config.security_of(AMQP_LISTENER).uses_sasl:
        return
    variables = [*_RABBITMQ_PASSWORDS]
    if not is_loopback(config.amqp_listener[0]):
        variables += _BITNAMI_RABBITMQ_PASSWORDS
    if "default_pass" in environ.get(_ERLANG_ARGUMENTS, ""):
        variables.append(_ERLANG_ARGUMENTS)
    if variable := next(filter(environ.get, variables), None):
        raise ConfigError(
            f"{variable} is not supported, and AMQP would accept any password. To require logins on all ports, replace"
            " it with KAFKA_ODRADEK_SCRAM_USERS=SCRAM-SHA-512=[name=NAME,password=PASSWORD],"
            " KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512 and KAFKA_ODRADEK_AMQP_LISTENER=0.0.0.0:5672, and make the"
            " Kafka listener SASL_PLAINTEXT or SASL_SSL, as in KAFKA_ADVERTISED_LISTENERS=SASL_PLAINTEXT://HOST:9092"
            ' (see "Replace a RabbitMQ image" in deploy/README.md). To run without logins, remove the variable'
        )
    for variable, pattern in _LOADS_DEFINITIONS.items():
        if re.search(pattern, environ.get(variable, "")) and not config.is_set("odradek.definitions"):
            raise ConfigError(
                f"{variable} is not supported, and AMQP would accept any password, whichever users the definitions"
                " have: set KAFKA_ODRADEK_DEFINITIONS to their path, or remove the variable"
            )


def refuse_bitnami_security(protocols: Collection[str], environ: Mapping[str, str]) -> None:
    """Raises `ConfigError` if a SASL or TLS variable of Bitnami's image is set and a listener uses that protocol."""
    for part, (pattern, instead) in _OF_BITNAMI.items():
        variable = next((one for one in environ if environ[one] and re.fullmatch(pattern, one)), None)
        if variable is not None and any(part in protocol for protocol in protocols):
            raise ConfigError(f"{variable} of Bitnami's image is not supported: remove it, and set {instead}")
