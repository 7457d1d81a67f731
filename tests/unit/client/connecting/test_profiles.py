import pytest

from odradek.client.cli import exits
from odradek.client.connecting.errors import SettingsError
from odradek.client.connecting.profiles import (
    Profile,
    Profiles,
    choose,
    format_profiles,
    parse_profiles,
    parse_servers,
    profiles_path,
    read_profiles,
    write_profiles,
)

TWO = Profiles("b", {"a": Profile(("h:1",)), "b": Profile(("[::1]:2", "i:3"), 'x"y')})


def test_the_file_says_what_it_was_told():
    assert parse_profiles(format_profiles(TWO)) == TWO
    assert parse_profiles(format_profiles(Profiles())) == Profiles()
    assert format_profiles(TWO).startswith("# `odradek profile` rewrites this file")  # comments are lost


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("x = ", "not TOML"),
        ("other = 1", "unknown: other; allowed: current"),
        ('current = "a"', "not in the file"),
        ("[profiles.a]", "servers must be a list"),
        ('[profiles.a]\nservers = ["h"]\nport = 1', "key 'port': allowed are servers"),
        ('[profiles.a]\nservers = ["h"]\ntls-ca = "x"', "key 'tls-ca': is tls_ca meant"),
        ('[profiles.a]\nservers = ["h"]\ncurrent = "a"', "belongs above"),
        ("current = []", "not in the file"),
        ('[profiles.a]\nservers = ["h:99999"]', "is not a server"),
        ('[profiles."a b"]\nservers = ["h"]', "is not a name"),
    ],
)
def test_wrong_files(text, said):
    with pytest.raises(SettingsError, match=said):
        parse_profiles(text)


def test_servers():
    assert parse_servers("a:1, b,[::1]:5,[::2]") == ("a:1", "b:50051", "[::1]:5", "[::2]:50051")
    for wrong in ("", "a:b", "a:0", "a b:1", "a,,b"):
        with pytest.raises(SettingsError, match="host:port"):
            parse_servers(wrong)


def test_changes():
    assert TWO.without("b").current is None and TWO.without("a").current == "b"
    assert TWO.using("a").current == "a"
    with pytest.raises(SettingsError, match="there are: a, b") as unknown:
        TWO.using("c")
    assert exits.describe(unknown.value) == (exits.NOT_FOUND, str(unknown.value))


def test_where_the_file_is():
    assert profiles_path({"ODRADEK_CONFIG": "/x.toml"}) == "/x.toml"
    assert profiles_path({}).endswith("/.config/odradek/profiles.toml")


def test_who_wins(tmp_path):
    file = {"ODRADEK_CONFIG": str(tmp_path / "deep" / "p.toml")}
    named = {**file, "ODRADEK_SERVER": "env:1"}
    assert choose(None, None, file).servers == ("localhost:50051",)
    write_profiles(file, TWO)
    assert read_profiles(file) == TWO
    assert choose(None, None, file) == TWO.by_name["b"]
    assert choose(None, None, named).servers == ("env:1",)
    assert choose(None, "a", named).servers == ("h:1",)
    assert choose(["flag:1"], None, named).servers == ("flag:1",)
    with pytest.raises(SettingsError):
        choose(None, "", named)
    assert choose(["flag:1"], "b", named) == Profile(("flag:1",), 'x"y')
    with pytest.raises(SettingsError):
        choose(None, "c", file)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_of_windows_editors(encoding, tmp_path):
    (tmp_path / "p.toml").write_text(format_profiles(TWO).replace("\n", "\r\n"), encoding=encoding)
    assert read_profiles({"ODRADEK_CONFIG": str(tmp_path / "p.toml")}) == TWO


def test_a_broken_file_names_itself(tmp_path):
    (tmp_path / "p.toml").write_bytes(b'# \xfc\n[profiles.a] # \xfc\nservers = ["a:1"]\n')
    assert read_profiles({"ODRADEK_CONFIG": str(tmp_path / "p.toml")}).get("a").servers == ("a:1",)
    (tmp_path / "p.toml").write_bytes(b'# \xfc\ncurrent = "#\xfc"\n')
    with pytest.raises(SettingsError, match=r"p\.toml: line 2 is not UTF-8"):
        read_profiles({"ODRADEK_CONFIG": str(tmp_path / "p.toml")})
    (tmp_path / "p.toml").write_text("[")
    with pytest.raises(SettingsError, match=r"p\.toml: not TOML"):
        read_profiles({"ODRADEK_CONFIG": str(tmp_path / "p.toml")})


def test_a_link_stays_a_link_and_a_private_file_private(tmp_path):
    kept, link = tmp_path / "kept.toml", tmp_path / "p.toml"
    kept.touch(0o600)
    link.symlink_to(kept.name)
    write_profiles({"ODRADEK_CONFIG": str(link)}, TWO)
    assert link.is_symlink() and parse_profiles(kept.read_text()) == TWO
    assert kept.stat().st_mode & 0o777 == 0o600 and len(list(tmp_path.iterdir())) == 2
