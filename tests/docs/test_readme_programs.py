"""The first program in the README files of raft, storage and proto is run as it is printed."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.places import ROOT


def _run(folder: str, tmp_path: Path, **replaced: str) -> str:
    match = re.search(r"```python\n(.*?)```", (ROOT / folder / "README.md").read_text(), re.DOTALL)
    assert match is not None
    text = match[1]
    for name, value in replaced.items():
        text, count = re.subn(rf"^{name} = .*$", f"{name} = {value}", text, flags=re.MULTILINE)
        assert count == 1, name
    program = tmp_path / "program.py"
    program.write_text(text)
    command = [sys.executable, str(program), str(tmp_path / "data")]
    result = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert (result.returncode, result.stderr) == (0, "")
    return result.stdout


@pytest.mark.parametrize(("voters", "copies"), [("[1, 2, 3]", 3), ("[1]", 1)])
def test_the_dictionary_runs(voters: str, copies: int, tmp_path: Path) -> None:
    assert _run("raft", tmp_path, VOTERS=voters).startswith(f"{copies} copies of 1001 keys in term ")


def test_the_log_runs(tmp_path: Path) -> None:
    records, files = _run("storage", tmp_path).splitlines()
    assert records == "[(0, b'order 0'), (1, b'order 1'), (2, b'order 2')]"
    assert "'00000000000000000000.log', '00000000000000000000.timeindex'" in files


def test_a_message_is_what_it_was(tmp_path: Path) -> None:
    assert _run("proto", tmp_path) == ""
