"""The code of earlier commits, for the tests of upgrades."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.places import ROOT
from tests.support.processes.clusters import OdradekFromFile

RELEASE_0_4_0 = "7fc65c85"
RELEASE_0_5_0 = "5a4aa40"
RELEASE_0_6_0 = "317a38a"


def unpack_commit(commit, folder):
    """Put the files of a commit into `folder`, or skip the test and say why."""
    skipped = f"the upgrade from {commit} is NOT tested: it needs git and a clone with the whole history"
    if not shutil.which("git"):
        pytest.skip(skipped)
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True)
    if archive.returncode:
        pytest.skip(f"{skipped} ({archive.stderr.decode(errors='replace').strip()})")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)


class EarlierNode(OdradekFromFile):
    """A node that runs the code of another checkout, without its compiled core."""

    def __init__(self, root):
        path = ":".join(str(package.parent) for package in root.glob("*/odradek"))
        #: The variables with which any Python program imports that checkout.
        self.environment = {"PYTHONPATH": path, "ODRADEK_PURE_PYTHON": "1"}

    def command(self, *arguments):
        _, *start = super().command(*arguments)
        return self.tool(*start)

    def tool(self, *arguments):
        """The command line of that checkout's `odradek`."""
        program = str(Path(sys.executable).parent / "odradek")
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        return ["env", *variables, program, *arguments]
