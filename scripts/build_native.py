"""Compiles the C files that lie beside the Python modules into `odradek.common._native`.

Installing the package runs this (`build_hook.py`). After a change of a C file, run it with the Python of `.venv`.
"""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LIBRARY = ROOT / "proto/odradek/common/_native.abi3.so"
SOURCES = sorted(ROOT.glob("*/odradek/**/*.[ch]"))
_PYTHON_HEADERS = sysconfig.get_paths()["include"]


def compiler() -> list[str]:
    return shlex.split(os.environ.get("CC") or "cc")


def missing_tool() -> str | None:
    """Say what this machine lacks to compile the library, if anything."""
    if sys.platform == "win32":
        return "the compiled core is not built on Windows"
    if sys.implementation.name != "cpython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "this Python lacks the stable ABI of CPython"
    path = shutil.which(compiler()[0])
    # Without the command line tools, macOS has stubs in /usr/bin, which open a dialog.
    is_stub = sys.platform == "darwin" and str(path).startswith("/usr/bin/") and _fails("xcode-select", "-p")
    if not path or is_stub or _fails(*compiler(), "--version"):
        return f"there is no C compiler `{compiler()[0]}`"
    if not Path(_PYTHON_HEADERS, "Python.h").exists():
        return f"there is no Python.h in {_PYTHON_HEADERS}"
    return None


def _fails(*command: str) -> bool:
    return not shutil.which(command[0]) or subprocess.run(command, capture_output=True).returncode != 0


def build(
    library: Path = LIBRARY, flags: Sequence[str] = (), sources: Sequence[Path] = SOURCES
) -> str | None:
    """Compile the library. If that fails, return the reason."""
    names = " ".join(os.path.relpath(source, LIBRARY.parent) for source in SOURCES)
    written = library.with_suffix(f".{os.getpid()}.so")  # a running node has the old file mapped
    command = [
        *compiler(),
        *("-std=c11", "-O2", "-Wall", "-fPIC", "-fvisibility=hidden", "-fstack-protector-strong"),
        *(("-bundle", "-undefined", "dynamic_lookup") if sys.platform == "darwin" else ("-shared",)),
        *(f"-I{_PYTHON_HEADERS}", f"-I{LIBRARY.parent}", f'-DSOURCES="{names}"', *flags),
        *(str(source) for source in sources if source.suffix == ".c"),
        *("-o", str(written)),
    ]
    failure = missing_tool() or (f"{command[0]} failed" if subprocess.call(command) else None)
    if not failure:
        written.replace(library)
    return failure


if __name__ == "__main__":
    sys.exit(build(flags=["-Werror"]))
