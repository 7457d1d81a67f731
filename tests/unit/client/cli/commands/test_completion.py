import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from odradek.client.cli.commands.completion import SCRIPTS


@pytest.mark.parametrize(
    ("words", "found"),
    [
        (["pro"], ["produce", "profile"]),
        (["topic", "de"], ["delete", "describe"]),
        (["topic", "list", "--re"], ["--regex"]),
        (["topic", "list", "-o", ""], ["json", "table", "yaml"]),
        (["topic", "list", "--output", "j"], ["json"]),
        (["produce", "t", "-z", "g"], ["gzip"]),
        (["produce", "t", ""], ["<files>"]),
        (["produce", "t", "du"], ["<files>"]),
        (["produce", "t", "one", "./a/du"], ["<files>"]),
        (["produce", "t", "--compression=z"], ["--compression=zstd"]),
        (["start", "--config", "se"], ["<files>"]),
        (["completion", ""], ["bash", "fish", "zsh"]),
        (["topic", "create", ""], []),
        (["nonsense", ""], None),
    ],
)
def test_words(alone, words, found):
    outcome = alone("completion", "words", "--", *words)
    assert (outcome.code, outcome.err) == (0, "")
    if found is not None:
        assert outcome.out.split() == found


def test_a_cluster_that_is_not_there_has_no_names(alone, deaf):
    outcome = alone("completion", "words", "--", "topic", "describe", "-s", deaf, "")
    assert (outcome.code, outcome.out, outcome.err) == (0, "", "")


def test_names_of_the_cluster(odradek, server, monkeypatch):
    odradek("topic", "create", "x-orders", "x-other")
    odradek("group", "seek", "x-group", "--to", "start", "-t", "x-orders")
    monkeypatch.delenv("ODRADEK_SERVER")

    def words(*typed):
        return odradek("completion", "words", "--", *typed).out.split()

    at = ("-s", server)
    assert words("topic", "describe", *at, "x-or") == ["x-orders"]
    assert words("topic", "describe", *at, "x-orders", "x-ot") == ["x-other"]
    assert words("consume", "-g", "x", f"--server={server}", "x-o") == ["x-orders", "x-other"]
    assert words("consume", *at, "x", "-g", "x-") == ["x-group"]
    assert words("config", "get", *at, "topic:x-or") == ["topic:x-orders"]
    assert words("cluster", "logdirs", *at, "") == ["1"]


def test_names_of_profiles(alone):
    alone("profile", "create", "staging")
    assert alone("completion", "words", "--", "topic", "list", "--profile", "").out == "staging\n"


@pytest.mark.parametrize("shell", sorted(SCRIPTS))
def test_scripts_are_understood_by_their_shells(alone, shell, tmp_path):
    script = alone("completion", shell).out
    assert "odradek completion words --" in script
    if shutil.which(shell) is None:
        pytest.skip(f"there is no {shell} here")
    (tmp_path / "script").write_text(script)
    checked = subprocess.run(
        [shell, "-n", str(tmp_path / "script")], capture_output=True, text=True, check=False
    )
    assert (checked.returncode, checked.stderr) == (0, "")


@pytest.mark.ci
def test_bash_completes(alone, tmp_path):
    if shutil.which("bash") is None:
        pytest.skip("there is no bash here")
    (tmp_path / "odradek").symlink_to(Path(sys.executable).with_name("odradek"))
    script = f"""
    PATH={tmp_path}:$PATH
    {alone("completion", "bash").out}
    COMP_WORDS=(odradek topic des); COMP_CWORD=2
    _odradek 2>/dev/null
    echo "${{COMPREPLY[@]}}"
    touch "{tmp_path}/a dump"
    COMP_WORDS=(odradek produce orders "{tmp_path}/a"); COMP_CWORD=3
    _odradek 2>/dev/null
    echo "${{COMPREPLY[@]}}"
    COMP_WORDS=(odradek produce orders "{tmp_path}/a\\ d"); COMP_CWORD=3
    _odradek 2>/dev/null
    echo "${{COMPREPLY[@]}}"
    COMP_LINE="odradek produce --compression=z"
    COMP_WORDS=(odradek produce --compression = z); COMP_CWORD=4
    _odradek 2>/dev/null
    echo "${{COMPREPLY[@]}}"
    """
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=60, check=False)
    assert done.stdout == f"describe\n{tmp_path}/a dump\n{tmp_path}/a dump\nzstd\n"
