"""The -D arguments of Kafka's JVM."""

import json
import ssl

import pytest
from tests.support.security.logins import PLAIN, Provider
from tests.support.security.pki import PASSWORD, Authority

from odradek.node.config import ConfigError, load_config
from odradek.node.security.authentication.mechanisms import ListenerMechanisms
from odradek.node.security.authentication.oauth_endpoint import OAuthEndpoint
from odradek.node.security.tls import contexts

JAAS = "-Djava.security.auth.login.config"
URL = "sasl.oauthbearer.jwks.endpoint.url"


def load(protocol="PLAINTEXT", settings=None, **environ):
    settings = {"listeners": f"{protocol}://:9092", "sasl.enabled.mechanisms": "PLAIN"} | (settings or {})
    return load_config(environ=environ, assignments=[f"{name}={text}" for name, text in settings.items()])


def test_the_variables_count_in_javas_order_and_are_split_as_for_java():
    assert load(
        _JAVA_OPTIONS="-Da=last",
        EXTRA_ARGS="-name kafkaServer -Da=1 -Db=extra",
        KAFKA_OPTS='-Db=1\n-Dc=1 -Dc=opts= -Dq="x"',
        KAFKA_JMX_OPTS='"-Dc=2 -Dd=jmx"',
        JDK_JAVA_OPTIONS="-Dd=1 -De=jdk",
        JAVA_TOOL_OPTIONS="-De=1 -Df='x y'\"z\\w\" -Dg",
    ).config.jvm == {
        "a": "last",
        "b": "extra",
        "c": "opts=",
        "d": "jmx",
        "e": "jdk",
        "f": "x yz\\w",
        "g": "",
        "q": '"x"',
    }


@pytest.mark.parametrize("variable", ["KAFKA_JMX_OPTS", "EXTRA_ARGS", "JAVA_TOOL_OPTIONS", "KAFKA_HEAP_OPTS"])
@pytest.mark.parametrize("path", ["/a/b", '"/a/b"', "=/a/b", "file:///a/%62", "${x}${/}b"])
def test_the_jaas_file(variable, path):
    loaded = load(**{variable: f"-Dx=/a {JAAS}={path}"})
    assert (loaded.config.value("odradek.sasl.jaas.file"), loaded.notes) == ("/a/b", ())


def passwords(tmp_path, options, arguments=""):
    (tmp_path / "jaas").write_text(
        f'KafkaServer {{ {PLAIN} {options}; }}; Client {{ X required a="${{no}}"; }};'
    )
    config = load("SASL_PLAINTEXT", KAFKA_OPTS=f"{JAAS}={tmp_path}/jaas {arguments}").config
    return ListenerMechanisms(config.with_dynamic({}, {}), "SASL_PLAINTEXT").passwords


def test_placeholders_of_a_jaas_file_are_filled_in_once(tmp_path):
    options = 'user_a="${a.pw}" user_b="<${a.pw}${/}${b}>" user_c="$a${{b}}${b"'
    assert passwords(tmp_path, options, r"-Da.pw=x\1 -Db=${a.pw}") == {
        "a": r"x\1",
        "b": r"<x\1/${a.pw}>",
        "c": "$a${{b}}${b",
    }


@pytest.mark.parametrize(
    ("options", "arguments", "said"),
    [
        ('user_a="${a.pw}"', "", r"/jaas: \$\{a\.pw\} in the option user_a has no value: add -Da\.pw="),
        ('user_a="x${hunter2}"', "", r"\$\{NAME\} in the option user_a has no value"),
        ('user_a="${file:/hunter2:a}"', "", "has no value"),
        ('user_a="${a}"', "-Da=", "is empty"),
        ("", "-Dorg.apache.kafka.allowed.login.modules=a,b", r"PlainLoginModule, which -D.*\.allowed"),
        ("", f"-Dorg.apache.kafka.disallowed.login.modules=a,{PLAIN}", r"which -D.*\.disallowed"),
    ],
)
def test_a_jaas_file_that_kafka_refuses(tmp_path, options, arguments, said):
    with pytest.raises(ConfigError, match=said) as raised:
        passwords(tmp_path, options, arguments)
    assert "hunter2" not in str(raised.value)


def test_the_allowed_login_modules_replace_the_disallowed_ones(tmp_path):
    lists = (f"-Dorg.apache.kafka.{kind}.login.modules={PLAIN}" for kind in ("allowed", "disallowed"))
    assert passwords(tmp_path, 'user_a="b"', " ".join(lists)) == {"a": "b"}


def test_a_placeholder_in_the_setting_stays_as_in_kafka_and_is_warned_of():
    loaded = load("SASL_PLAINTEXT", {"sasl.jaas.config": f'{PLAIN} user_a="${{a}}";'}, KAFKA_OPTS="-Da=b")
    assert ListenerMechanisms(loaded.config, "SASL_PLAINTEXT").passwords == {"a": "${a}"}
    assert "sasl.jaas.config is used as written" in loaded.notes[0].text


def trusting(authority, password=PASSWORD):
    store = "-Djavax.net.ssl.trustStore"
    return f"{store}={authority.pkcs12_file()} {store}Password={password} {store}Type=pkcs12"


def test_the_trust_store_counts_where_the_settings_name_none(tmp_path):
    ours, other = Authority(tmp_path), Authority(tmp_path / "other", "CN=Other")
    settings = {"ssl.keystore.location": ours.issue().pem_file(), "ssl.client.auth": "required"}

    def trusted(more, arguments):
        tls = contexts.load(load("SSL", settings | more, KAFKA_OPTS=arguments).config, "SSL")
        both = tls.server_context, tls.client_context
        return [one["subject"][0][0][1] for context in both for one in context.get_ca_certs()]

    assert trusted({"ssl.truststore.password": "unused"}, trusting(other)) == ["Other"] * 2
    assert (
        trusted({"listener.name.ssl.ssl.truststore.location": ours.file}, trusting(other)) == ["Test CA"] * 2
    )
    with pytest.raises(ConfigError, match=r"-Djavax\.net\.ssl\.trustStorePassword is wrong"):
        trusted({}, trusting(other, "hunter2"))
    with pytest.raises(ConfigError, match=r"-Djavax\.net\.ssl\.trustStore=/nowhere cannot be read"):
        trusted({}, "-Djavax.net.ssl.trustStore=/nowhere")


def test_the_provider_is_reached_with_the_trust_store_and_only_at_an_allowed_url(tmp_path):
    authority, provider = Authority(tmp_path), Provider()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.issue().pem_file())
    provider.server.socket = context.wrap_socket(provider.server.socket, server_side=True)
    url = provider.url.replace("http", "https")

    def read(allowed):
        arguments = f"{trusting(authority)} -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={allowed}"
        config = load(settings={URL: url}, KAFKA_OPTS=arguments).config
        return json.loads(OAuthEndpoint(config.security_of("PLAINTEXT"), URL, {}).read())

    with provider:
        assert read(f"file:/keys,{url}") == provider.key_set()
        with pytest.raises(ConfigError, match=r"is not among those of -D.*allowed\.urls"):
            read(f"{url}/other")


def test_other_arguments_about_security_are_warned_of_or_refused():
    arguments = (
        "-Xmx1G -Djava.security.egd=file:/dev/urandom -Dcom.sun.management.jmxremote.ssl=false @more"
        f" -Djavax.net.ssl.keyStorePassword=hunter2 -Djdk.tls.server.protocols=TLSv1.3 {JAAS}=/a"
    )
    loaded = load(settings={"odradek.sasl.jaas.file": "/b"}, KAFKA_OPTS=arguments)
    assert [
        note.text.replace(" in KAFKA_OPTS has no effect", "") for note in loaded.notes if note.is_warning
    ] == [
        "-Djavax.net.ssl.keyStorePassword, because Odradek runs no JVM",
        "-Djdk.tls.server.protocols, because Odradek runs no JVM: set ssl.enabled.protocols",
        "KAFKA_OPTS names a file of arguments, which is not read: put its -D arguments into the variable",
        f"{JAAS} beside odradek.sasl.jaas.file",
    ]
    assert "hunter2" not in repr((loaded, loaded.config.jvm))
    with pytest.raises(ConfigError, match="checkRevocation in EXTRA_ARGS keeps revoked certificates out"):
        load("SSL", EXTRA_ARGS="-Dcom.sun.net.ssl.checkRevocation=true")
