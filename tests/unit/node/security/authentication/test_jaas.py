import pytest
from tests.support.security.logins import OAUTH, PLAIN, SCRAM

from odradek.node.config import ConfigError, NodeConfig
from odradek.node.security.authentication.mechanisms import ListenerMechanisms
from odradek.node.security.authentication.sasl_client import SaslClient

SETTING = "listener.name.outside.plain.sasl.jaas.config"
HANDLER = "listener.name.outside.oauthbearer.sasl.server.callback.handler.class"
KAFKAS = "org.apache.kafka.common.security.oauthbearer"
OAUTHBEARER = {"sasl.enabled.mechanisms": "OAUTHBEARER"}
KEYS = OAUTHBEARER | {"sasl.oauthbearer.jwks.endpoint.url": "file:/nowhere/keys.json"}
OF_STRIMZI = f'{OAUTH} oauth.valid.issuer.uri="https://hunter2";'
WITHOUT_KEYS = OAUTHBEARER | {"listener.name.outside.oauthbearer.sasl.jaas.config": f"{OAUTH};"}
UNSECURED = WITHOUT_KEYS | {"listeners": "OUTSIDE://127.0.0.1:9092"}
ASKS_FOR_UNSIGNED = {HANDLER: f"{KAFKAS}.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler"}


def config(settings):
    listener = {"listeners": "OUTSIDE://:9092", "listener.security.protocol.map": "OUTSIDE:SASL_PLAINTEXT"}
    return NodeConfig(listener | {"sasl.enabled.mechanisms": "PLAIN"} | settings)


def passwords(settings, listener="OUTSIDE"):
    return ListenerMechanisms(config(settings), listener).passwords


def test_quotes_escapes_and_comments():
    text = rf"""{PLAIN} /* user_gone="x" */ user_a="b\"c\\d\101\n" // user_gone="y"
        "user_x@y.z" = 'p;w // #' user_bare=bare-1_$ user_é="ü";"""
    assert passwords({SETTING: text}) == {"a": 'b"c\\dA\n', "x@y.z": "p;w // #", "bare": "bare-1_$", "é": "ü"}


def test_a_no_break_space_is_a_part_of_a_name():
    assert passwords({SETTING: f'{PLAIN} user_admin\xa0="x";'}) == {"admin\xa0": "x"}


def test_the_setting_counts_before_the_listeners_section_and_that_before_the_common_one(tmp_path):
    file = tmp_path / "jaas.conf"
    common = f'\ufeffKafkaServer {{\r\n {SCRAM} user_no="no";\r\n {PLAIN}\r\n user_a="common";\r\n}};\r\nClient {{ }};'
    file.write_text(common)
    settings = {"odradek.sasl.jaas.file": str(file), "sasl.jaas.config": f'{PLAIN} user_a="last";'}
    assert passwords(settings) == {"a": "common"}
    file.write_text(f'{common} outside.KafkaServer {{ {PLAIN} user_a="own"; }};')
    assert passwords(settings) == passwords(settings, "GRPC") == {"a": "own"}
    assert passwords(settings | {SETTING: f'{PLAIN} user_a="setting";'}) == {"a": "setting"}


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({SETTING: f'{PLAIN} user_a="hunter2"'}, "expected an option or ; at the end"),
        ({SETTING: f'{PLAIN} user_a="hunter2;'}, "expected a value in quotes in line 1, column 73"),
        ({SETTING: f"{PLAIN} user_a=x hunter2;"}, "expected ="),
        ({SETTING: 'PlainLoginModule hunter2="x";'}, "expected one of required"),
        ({SETTING: f'{PLAIN} a="hunter2"; {PLAIN};'}, "the end after one login module"),
        (
            {SETTING: 'com.example.LdapLoginModule required a="hunter2";'},
            "module com.example.LdapLoginModule",
        ),
        ({SETTING: 'com.example.PlainLoginModule required user_a="hunter2";'}, "cannot load Java classes"),
        ({SETTING: f'{SCRAM} a="hunter2";'}, "needs a PlainLoginModule"),
        (UNSECURED | {HANDLER: f"{KAFKAS}.mine.OAuthBearerUnsecuredValidatorCallbackHandler"}, "cannot load"),
        ({SETTING: "hunter2 required;"}, "login module of an unknown name"),
        ({}, SETTING),
        ({"odradek.sasl.jaas.file": "/nowhere/jaas.conf"}, "cannot read /nowhere/jaas.conf"),
        ({"sasl.enabled.mechanisms": "GSSAPI"}, "sasl.enabled.mechanisms is GSSAPI"),
        ({"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-1"}, "Odradek serves PLAIN"),
        (UNSECURED | {HANDLER: "com.example.Handler"}, f"{HANDLER}=com.example.Handler"),
        (UNSECURED | {HANDLER: f"{KAFKAS}.OAuthBearerValidatorCallbackHandler"}, "jwks.endpoint.url"),
        (OAUTHBEARER, "jwks.endpoint.url"),
        (WITHOUT_KEYS, "need a listener on loopback"),
        (UNSECURED | {"sasl.oauthbearer.expected.issuer": "a"}, "jwks.endpoint.url"),
        (UNSECURED | {"listener.name.outside.sasl.oauthbearer.expected.audience": "a"}, "jwks.endpoint.url"),
        (
            UNSECURED | dict.fromkeys(WITHOUT_KEYS.keys() - OAUTHBEARER.keys(), OF_STRIMZI),
            "jwks.endpoint.url",
        ),
        (UNSECURED | KEYS | ASKS_FOR_UNSIGNED, "anybody can forge"),
        (KEYS, "needs sasl.oauthbearer.expected.audience"),
        (KEYS | {"sasl.oauthbearer.expected.audience": "a"}, "needs sasl.oauthbearer.expected.issuer"),
        (
            KEYS | {f"sasl.oauthbearer.allow.unverified.{x}": "true" for x in ("audience", "issuer")},
            "cannot read",
        ),
        (KEYS | {"sasl.oauthbearer.jwks.endpoint.url": "https://me:hunter2@127.0.0.1/"}, "without a user"),
    ],
)
def test_a_listener_that_cannot_work_says_why_and_quotes_no_password(settings, words):
    with pytest.raises(ConfigError) as raised:
        passwords(settings)
    assert words in str(raised.value)
    assert "hunter2" not in str(raised.value)


def test_unsigned_tokens_beyond_loopback_need_kafkas_handler_also_on_a_listener_that_inherits_them():
    settings = UNSECURED | {"odradek.grpc.listener": "0.0.0.0:50051"}
    with pytest.raises(ConfigError, match="GRPC needs"):
        ListenerMechanisms(config(settings), "GRPC")
    assert ListenerMechanisms(config(settings | ASKS_FOR_UNSIGNED), "GRPC").bearer is not None


def test_gssapi_beside_another_mechanism_and_unsecured_tokens_are_warned_of(caplog):
    offered = ListenerMechanisms(
        config(UNSECURED | {"sasl.enabled.mechanisms": "GSSAPI,OAUTHBEARER"}), "OUTSIDE"
    )
    assert offered.names == ["OAUTHBEARER"]
    assert "has GSSAPI" in caplog.text
    assert "without a signature" in caplog.text


@pytest.mark.parametrize(
    ("mechanism", "settings", "words"),
    [
        ("GSSAPI", {}, "sasl.mechanism.inter.broker.protocol is GSSAPI"),
        ("PLAIN", {SETTING: f'{PLAIN} user_a="b";'}, "with the username and password of this node"),
        ("OAUTHBEARER", UNSECURED, "unsecuredLoginStringClaim_sub"),
        ("OAUTHBEARER", {"sasl.oauthbearer.token.endpoint.url": "http://127.0.0.1/"}, "clientSecret"),
        ("PLAIN", {"sasl.login.callback.handler.class": "com.example.Vault"}, "cannot load Java classes"),
    ],
)
def test_a_node_that_cannot_log_in_says_why(mechanism, settings, words):
    with pytest.raises(ConfigError, match=words):
        SaslClient(config(settings | {"sasl.mechanism.inter.broker.protocol": mechanism}), "OUTSIDE")


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16"])
@pytest.mark.parametrize("line_end", ["\r\n", "\r"])
def test_files_of_other_editors(tmp_path, encoding, line_end):
    file = tmp_path / "jaas.conf"
    text = f'// Zugänge\nKafkaServer {{ /* ü */\n{PLAIN} user_a="PASSWORD";\n}};'.replace("\n", line_end)
    file.write_bytes(text.encode(encoding))
    assert passwords({"odradek.sasl.jaas.file": str(file)}) == {"a": "PASSWORD"}
    file.write_bytes(text.replace("PASSWORD", "ä").encode("latin-1"))
    with pytest.raises(ConfigError, match=r"jaas\.conf: expected text in UTF-8 in line 3"):
        passwords({"odradek.sasl.jaas.file": str(file)})


def test_plain_without_users_beside_another_mechanism_lets_nobody_in(caplog):
    assert passwords({"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"}) == {}
    assert "PLAIN lets nobody in" in caplog.text


def test_a_plugin_that_no_login_depends_on_is_warned_of(tmp_path, caplog):
    others = (
        'acme.PlainLoginModule required user_b="b"; com.sun.security.auth.module.Krb5LoginModule required;'
    )
    (tmp_path / "jaas").write_text(f'KafkaServer {{ {others} {PLAIN} user_a="a"; }};')
    assert passwords({"odradek.sasl.jaas.file": str(tmp_path / "jaas")}) == {"a": "a"}
    passwords(
        {"sasl.enabled.mechanisms": "SCRAM-SHA-512", "sasl.jaas.config": "acme.ScramLoginModule required;"}
    )
    assert "acme.PlainLoginModule" in caplog.text and "acme.ScramLoginModule" in caplog.text
    assert "Krb5" not in caplog.text
