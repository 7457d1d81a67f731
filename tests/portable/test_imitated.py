"""Runs the other tests of this folder on Linux, in imitations of Windows and macOS."""

import subprocess
import sys

import pytest
from tests.portable.imitation import environment
from tests.support.places import ROOT

pytestmark = pytest.mark.ci

#: Imports all that a command or the test broker may import later.
IMPORT_ALL = """
import importlib, pathlib, sys
for top in "client/odradek/client", "node/odradek/testing", "node/odradek/node/api", "node/odradek/migrate":
    for path in pathlib.Path(top).rglob("*.py"):
        importlib.import_module(".".join(path.with_suffix("").parts[1:]).removesuffix(".__init__"))
"""


def run(system, folder, *arguments):
    ended = subprocess.run(
        [sys.executable, *arguments],
        cwd=ROOT,
        env=environment(system, folder),
        capture_output=True,
        text=True,
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr


def test_all_modules_load_as_on_windows(tmp_path):
    run("windows", tmp_path, "-c", IMPORT_ALL)


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("system", "chosen"), [("windows", ""), ("macos", "pipe or node_starts or on_disk")])
def test_as_on(system, chosen, tmp_path):
    arguments = ["tests/portable", f"--ignore={__file__}", f"--basetemp={tmp_path / 'tests'}", "-k", chosen]
    run(system, tmp_path, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments)
