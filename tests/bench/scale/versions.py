"""The two versions of Odradek that take turns: this checkout, and release 0.5.0 from git's history.

Both run on this Python with their compiled cores. The release gets its own `tests/sim` and `tests/support`, but the
loads of this checkout, because its `tests/bench` is left out and `tests` is a namespace package.
"""

import gc
import logging
import pickle
import shutil
import subprocess
import sys
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from tests.support.places import CACHE, ROOT
from tests.support.processes.clusters import OdradekFromFile

T = TypeVar("T")
RELEASE = "0.5.0"
_COMMIT = "5a4aa40a"
_PATIENCE_S = 600


class Version(OdradekFromFile):
    """Runs nodes, commands and functions with the code in a folder."""

    def __init__(self, root: Path) -> None:
        self._root = root
        folders = [*(package.parent for package in root.glob("*/odradek")), root, ROOT]
        self._prefix = ["env", f"PYTHONPATH={':'.join(map(str, folders))}"]

    def command(self, *arguments: object) -> list[str]:
        _, *start = super().command(*arguments)
        return self.tool(*start)

    def tool(self, *arguments: str) -> list[str]:
        """The command line of this version's `odradek`."""
        return [*self._prefix, str(Path(sys.executable).parent / "odradek"), *arguments]

    def call(self, function: Callable[[], T]) -> T:
        """Runs a function in a new process. The function and its result are pickled."""
        command = [*self._prefix, sys.executable, "-m", __name__]
        done = subprocess.run(
            command,
            cwd=self._root,
            input=pickle.dumps(function),
            capture_output=True,
            timeout=_PATIENCE_S,
        )
        errors = done.stderr.decode(errors="replace")
        sys.stderr.write(errors)
        if done.returncode:
            last_line = errors.rstrip().rpartition("\n")[2]
            raise RuntimeError(f"the load has ended with status {done.returncode}: {last_line}")
        return pickle.loads(done.stdout)


def earlier_release() -> Version:
    """Unpacks and compiles the release at the first call with this Python."""
    root = CACHE / "bench" / f"odradek-{RELEASE}-{sys.implementation.cache_tag}"
    if not root.exists():
        partial = root.with_name(f"{root.name}.partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        archive = subprocess.run(["git", "archive", _COMMIT], cwd=ROOT, stdout=subprocess.PIPE)
        if archive.returncode:
            sys.exit(f"Release {RELEASE} needs a clone with the whole history. --alone does without it.")
        subprocess.run(["tar", "-x", "--exclude=tests/bench"], input=archive.stdout, cwd=partial, check=True)
        subprocess.run([sys.executable, "scripts/build_native.py"], cwd=partial, check=True)
        packages = partial.glob("*/odradek")
        subprocess.run([sys.executable, "-m", "compileall", "-q", *packages], check=True)
        partial.rename(root)
    return Version(root)


def _serve_call() -> None:
    gc.disable()  # a collection would take the objects of all nodes, and be charged to one
    logging.disable(logging.WARNING)
    warnings.filterwarnings("ignore", "coroutine .* was never awaited")  # the nodes are not stopped
    function = pickle.load(sys.stdin.buffer)
    pickle.dump(function(), sys.stdout.buffer)


if __name__ == "__main__":
    _serve_call()
