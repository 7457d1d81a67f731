"""Which reading the backslashes of a variable get, and what the log says of it."""

import pytest
from tests.support.security.logins import PLAIN

from odradek.node.config import ConfigError, jaas_syntax, load_config
from odradek.node.security.tls.subjects import MappingRules

SILENT, WRITTEN, ESCAPES = None, "count as written", "read as escapes"


def read(setting, text, said):
    variable = "KAFKA_" + setting.upper().replace(".", "_")
    loaded = load_config(environ={variable: text})
    notes = [note for note in loaded.notes if "backslashes" in note.text]
    assert [(note.is_warning, said in note.text, variable in note.text) for note in notes if said] == (
        [(True, True, True)] if said else notes
    )
    assert "hunter" not in repr(loaded.notes)
    return loaded.config.value(setting)


@pytest.mark.parametrize(
    ("setting", "text", "value", "said"),
    [
        ("delegation.token.secret.key", r"hunter\2", r"hunter\2", WRITTEN),
        ("delegation.token.secret.key", r"hunter\two\\", r"hunter\two\\", WRITTEN),
        ("delegation.token.secret.key", r"hunter,\n", r"hunter,\n", WRITTEN),
        ("delegation.token.secret.key", "hunter\\", "hunter\\", WRITTEN),
        ("delegation.token.secret.key", r"hunter\\2\!", r"hunter\2!", ESCAPES),
        ("delegation.token.secret.key", r"hunter\u005c\u005c\u00e4", r"hunter\\ä", SILENT),
        ("ssl.keystore.location", r"C:\temp\new", r"C:\temp\new", WRITTEN),
        ("ssl.keystore.location", r"C:\users\me", r"C:\users\me", WRITTEN),
        ("ssl.keystore.location", r"C\:\\temp\\my\ key", r"C:\temp\my key", ESCAPES),
        ("ssl.keystore.key", r"-----BEGIN X-----\nAA\n", "-----BEGIN X-----\nAA", SILENT),
        ("super.users", r"User:CN=Doe\, Jo,O=x", r"User:CN=Doe\, Jo,O=x", WRITTEN),
        ("super.users", r"User:CN=Doe\\, Jo,O=x", r"User:CN=Doe\, Jo,O=x", ESCAPES),
        ("super.users", r"User:CN=a\=b,O=\#1", r"User:CN=a\=b,O=\#1", WRITTEN),
        ("super.users", r"User\:CN\=a,O\=b", "User:CN=a,O=b", SILENT),
        ("super.users", r"User\:a\;User\:b", "User:a;User:b", ESCAPES),
        ("super.users", r"User:CORP\tom", r"User:CORP\tom", WRITTEN),
        ("super.users", "User:a;\\\r\n   User:b\\\n", "User:a;User:b", SILENT),
        ("sasl.enabled.mechanisms", r"PLAIN,\nGSSAPI", ("PLAIN", "GSSAPI"), SILENT),
        ("odradek.scram.users", r"[password=hunter\\2]", r"[password=hunter\\2]", SILENT),
        ("odradek.scram.users", "[a],\\\n [b]", "[a],[b]", SILENT),
    ],
)
def test_values(setting, text, value, said):
    assert read(setting, text, said) == value


@pytest.mark.parametrize(
    ("options", "password", "said"),
    [
        ('\\\n  a="hunter" \\\n  b="x";\n', "hunter", SILENT),
        ('\n  a="hunter"\n  b="x";\n', "hunter", SILENT),
        (r'\ a="hunter" \ b="x";', "hunter", SILENT),  # lines that YAML has folded
        (r"a=\"hunter\" b=\"x\";", "hunter", SILENT),
        (r'a="hunter\\"2";', 'hunter"2', SILENT),
        (r'a="hunter\"2";', 'hunter"2', WRITTEN),
        (r'a="hunter\\";', "hunter\\", WRITTEN),
        (r'a="hunter\\two";', r"hunter\two", WRITTEN),
        (r'a="hunter\\\\two";', r"hunter\two", ESCAPES),
        (r"a=hunter\2;", r"hunter\2", WRITTEN),
    ],
)
def test_jaas_entries(options, password, said):
    text = read("listener.name.plaintext.plain.sasl.jaas.config", f"{PLAIN} {options}", said)
    assert jaas_syntax.sole_entry(text, "").options["a"] == password


@pytest.mark.parametrize(
    ("rules", "name", "said"),
    [
        (r"RULE:^CN=([\\w-]+).*$/$1/,DEFAULT", "my-app", SILENT),
        (r"RULE:^CN=([\w-]+).*$/$1/,DEFAULT", "my-app", WRITTEN),
        (r"RULE:^CN=([\\w-]+)\.org.*$/$1/,DEFAULT", "my-app", ESCAPES),
        (r"RULE:^CN=(.*)\\.org.*$/$1/,DEFAULT", "my-app", SILENT),
        (r"RULE:^CN=(.*)\\.(org).*$/$1/,DEFAULT", "my-app", ESCAPES),
        (r"RULE:^CN=(.*)\\.org\,O=.*$/$1/,DEFAULT", "my-app", ESCAPES),
        (r"RULE:^CN=(.*?),.*\$/\$1/,DEFAULT", "my-app.org", ESCAPES),
        (r"RULE\:^CN\=(.*)\.org.*$/$1/,DEFAULT", "my-app", ESCAPES),
        (r"RULE:^.*O=([^,\\]+).*$/$1/,DEFAULT", "Doe", WRITTEN),
        (r"RULE:^CN=(.*?)(?<!\\),.*$/$1/,DEFAULT", "my-app.org", WRITTEN),
        (r"RULE:^.*O=((?:\\.|[^,])+).*$/$1/,DEFAULT", r"Doe\, Inc", WRITTEN),
        (r"RULE:^.*O=(\w+)\\, .*$/$1/,DEFAULT", "Doe", WRITTEN),
        (r"RULE:^.*O=(\\w+)\\\\, .*$/$1/,DEFAULT", "Doe", SILENT),
        (r"RULE:^.*O=(...).*$/CORP\\$1/,DEFAULT", r"CORP\Doe", WRITTEN),
        (r"RULE:^.*O=(...).*$/CORP\\x$1/,DEFAULT", r"CORP\xDoe", WRITTEN),
        ("RULE:^OU=(.*)$/$1/,\\\n  RULE:^CN=(\\\\w+).*$/$1/U", "MY", SILENT),
        (r"RULE:^OU=(.*)$/$1/,\nRULE:^CN=(..).*$/$1/", "my", SILENT),
    ],
)
def test_mapping_rules(rules, name, said):
    text = read("ssl.principal.mapping.rules", rules, said)
    assert MappingRules(text).name_of(r"CN=my-app.org,O=Doe\, Inc") == name


def test_a_continued_value_with_a_malformed_escape_names_its_variable():
    with pytest.raises(ConfigError, match=r"KAFKA_SUPER_USERS: \\u is not followed by"):
        load_config(environ={"KAFKA_SUPER_USERS": "User:a;\\\nUser:CORP\\ursula"})
