"""Compiles the C files that lie beside the Python modules into `odradek.common._native`.

Installing the package runs this (`build_hook.py`). After a change of a C file, run it with the Python of `.venv`.
"""

import os
import shlex
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LIBRARY = ROOT / "proto/odradek/common/_native.abi3.so"


def build(library: Path = LIBRARY, flags: Sequence[str] = ()) -> str | None:
    """Compile the library. If that fails, remove an older one and return the reason."""
    sources = sorted(ROOT.glob("*/odradek/**/*.[ch]"))
    names = " ".join(os.path.relpath(source, LIBRARY.parent) for source in sources)
    written = library.with_suffix(f".{os.getpid()}.so")  # a running node has the old file mapped
    command = [
        *shlex.split(os.environ.get("CC") or "cc"),
        *("-std=c11", "-O2", "-Wall", "-fPIC", "-fvisibility=hidden", "-fstack-protector-strong"),
        *(("-bundle", "-undefined", "dynamic_lookup") if sys.platform == "darwin" else ("-shared",)),
        *(f"-I{sysconfig.get_paths()['include']}", f"-I{LIBRARY.parent}", f'-DSOURCES="{names}"', *flags),
        *(str(source) for source in sources if source.suffix == ".c"),
        *("-o", str(written)),
    ]
    try:
        subprocess.run(command, check=True)
    except (OSError, subprocess.CalledProcessError) as error:
        library.unlink(missing_ok=True)
        return f"{command[0]}: {error.strerror}" if isinstance(error, OSError) else f"{command[0]} failed"
    written.replace(library)
    return None


if __name__ == "__main__":
    sys.exit(build(flags=["-Werror"]))
