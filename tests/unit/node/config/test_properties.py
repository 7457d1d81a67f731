"""What is added to `javaproperties`: line numbers and errors."""

import pytest

from odradek.node.config.properties import format_properties, parse_properties, read_properties
from odradek.proto.kafka.config_types import ConfigError


def test_each_entry_has_the_line_where_it_begins():
    text = "# comment\r\na = b \n\nfruits: apple, \\\n   pear\rpath=C:\\\\x\\u00e9\\q\na"
    assert list(read_properties(text)) == [
        ("a", "b ", 2),
        ("fruits", "apple, pear", 4),
        ("path", "C:\\xéq", 6),
        ("a", "", 7),
    ]


@pytest.mark.parametrize("line", ["a=hunter\\u12", "a=C:\\users", "\\u=b"])
def test_a_malformed_escape_is_refused_and_not_shown(line):
    with pytest.raises(ConfigError, match=r"^line 2: \\u is not followed by four .* for a backslash$"):
        parse_properties(f"# comment\n{line}")


@pytest.mark.parametrize("name", ["\ufeffssl.client.auth", "\xa0ssl.client.auth", "ssl.client.auth\u200b"])
def test_a_name_with_an_invisible_character_is_not_taken_for_an_unknown_one(name):
    with pytest.raises(ConfigError, match=r"^line 2: the name has an invisible character \(U\+"):
        parse_properties(f"a=b\n{name}=required")


def test_writing_is_plain_ascii_on_one_line_each():
    properties = {"a b": " x y", "é": "1\n2", "voters": "1@a:9093"}
    text = format_properties(properties)
    assert text == "a\\ b=\\ x y\n\\u00e9=1\\n2\nvoters=1@a\\:9093\n"
    assert parse_properties(text) == properties
