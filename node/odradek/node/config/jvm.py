"""Reads the system properties (`-DNAME=VALUE`) that Kafka's JVM would get from KAFKA_OPTS and similar variables.

Each property that concerns security is applied, refused, or named in a warning. A value may be a password, so it is a
`Secret`. Sources: kafka-server-start.sh, kafka-run-class.sh, and the launcher of JDK 17."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping
from typing import Final

from odradek.node.config.locations import GivenSetting
from odradek.proto.kafka.config_types import ConfigError, Secret

JAAS_FILE: Final = "java.security.auth.login.config"
TRUST_STORE: Final = {
    "ssl.truststore.location": "javax.net.ssl.trustStore",
    "ssl.truststore.password": "javax.net.ssl.trustStorePassword",
    "ssl.truststore.type": "javax.net.ssl.trustStoreType",
}
"""The JVM system property that is the fallback for each trust store setting, if none is configured."""
ALLOWED_URLS: Final = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
ALLOWED_MODULES: Final = "org.apache.kafka.allowed.login.modules"
DISALLOWED_MODULES: Final = "org.apache.kafka.disallowed.login.modules"
_REVOCATION: Final = "com.sun.net.ssl.checkRevocation"

#: Variables with JVM arguments; a later one wins. The JVM splits those with JAVA in their name, a shell the others.
_VARIABLES: Final = (
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
)
_QUOTED: Final = r"\"([^\"]*)\"|'([^']*)'"
_OF_SECURITY: Final = (
    r"(javax\.(net\.ssl|security)|java\.security|jdk\.(tls|certpath|security)|(com\.)?sun\.(net\.ssl|security)"
    r"|ocsp|https|org\.apache\.kafka)\..*|(http\.proxy|socksProxy)Host"
)
_SERVED: Final = (JAAS_FILE, *TRUST_STORE.values(), ALLOWED_URLS, ALLOWED_MODULES, DISALLOWED_MODULES)
#: Properties ignored without a warning: the JVM's entropy source, and a limit on providers that the node never runs.
_HARMLESS: Final = ("java.security.egd", "org.apache.kafka.automatic.config.providers")
_INSTEAD: Final = (
    (r"keyStore$", "ssl.keystore.location"),
    (r"(?i)protocols$", "ssl.enabled.protocols"),
    (r"cipherSuites$", "ssl.cipher.suites"),
    (r"(?i)proxyHost$", "the variable https_proxy"),
)
#: Matches ${name}. Like Java, it skips ${{...}}, and everything after an unclosed ${{.
_PLACEHOLDER: Final = r"(?s)\$\{\{.*?(?:\}\}|\Z)|\$\{([^}]*)\}"


def read_arguments(environ: Mapping[str, str]) -> dict[str, GivenSetting]:
    """Returns the value of each `-D` system property, with the environment variable that sets it."""
    return {
        found[1]: GivenSetting(Secret(found[2]), variable)
        for variable, argument in _arguments(environ)
        if (found := re.fullmatch(r"(?s)-D([^=]+)=?(.*)", argument))
    }


def expand(text: str, properties: Mapping[str, str]) -> str:
    """Fills in each `${name}`, as Java does in a JAAS file and in its path. Raises KeyError with the name."""

    def value(found: re.Match[str]) -> str:
        name = found[1]
        return found[0] if name is None else properties[name] if name in properties else _built_in(name)

    return re.sub(_PLACEHOLDER, value, text)


def warnings(environ: Mapping[str, str]) -> Iterator[str]:
    """Yields a warning for each JVM argument that may concern security and has no effect here."""
    properties = read_arguments(environ)
    for name, given in properties.items():
        if re.fullmatch(_OF_SECURITY, name) and name not in (*_SERVED, *_HARMLESS):
            advice = "".join(f": set {setting}" for pattern, setting in _INSTEAD if re.search(pattern, name))
            yield f"-D{name} in {given.source} has no effect, because Odradek runs no JVM{advice}"
    for variable, argument in _arguments(environ):
        if argument.startswith(("@", "-XX:VMOptionsFile=")):
            yield f"{variable} names a file of arguments, which is not read: put its -D arguments into the variable"


def refuse_revocation(properties: Mapping[str, GivenSetting]) -> None:
    """Raises `ConfigError` if the JVM would check TLS certificates for revocation, which Odradek cannot do."""
    if (given := properties.get(_REVOCATION)) and given.text.lower() == "true":
        raise ConfigError(
            f"-D{_REVOCATION} in {given.source} keeps revoked certificates out, and Odradek does not support it:"
            " remove it only if the cluster is safe without it"
        )


def _arguments(environ: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for variable in _VARIABLES:
        text = environ.get(variable, "")
        if "JAVA" in variable:
            words = re.finditer(rf"(?a)(?:{_QUOTED}|\S)+", text)
            yield from ((variable, re.sub(_QUOTED, r"\1\2", word[0])) for word in words)
        else:
            # Quotes inside a value belong to it. Those around whole arguments come from env-files, and are dropped.
            words = re.finditer(r"(?a)\S+", re.sub(r"""(?<!\S)(["'])(-.*?)\1(?!\S)""", r"\2", text))
            yield from ((variable, word[0]) for word in words)


def _built_in(name: str) -> str:
    if name == "user.dir":
        return os.getcwd()
    if name == "user.name":
        from getpass import getuser

        return getuser()
    home = os.path.expanduser("~")
    return {"/": os.sep, "file.separator": os.sep, "path.separator": os.pathsep, "user.home": home}[name]
