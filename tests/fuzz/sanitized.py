"""Builds the C part with the address and undefined-behaviour sanitizers, and runs `twins` on it in a child process."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from ctypes import CDLL
from functools import cache
from pathlib import Path

from scripts.build_native import SOURCES, build, compiler
from tests.support.places import ROOT

_FLAGS = ["-O0", "-g1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]
# The interpreter leaks at its exit, so `twins` counts memory itself. It is not instrumented either: freed memory is
# overwritten, so that it crashes on an object that C has freed too early.
_ASAN_OPTIONS = "detect_leaks=0:max_free_fill_size=256:malloc_context_size=2:quarantine_size_mb=16"
_ADDR_NO_RANDOMIZE = 0x40000


@cache
def sanitizer_environment():
    """The variables with which Python loads GCC's sanitizers. Empty on a machine that lacks them."""

    def ask(option):
        return subprocess.run([*compiler(), option], capture_output=True, text=True).stdout.strip()

    if sys.platform != "linux" or "clang" in ask("--version"):
        return {}
    libraries = [ask(f"-print-file-name=lib{name}.so") for name in ("asan", "ubsan")]
    if not all(map(os.path.isabs, libraries)):
        return {}
    return {"LD_PRELOAD": libraries[0], "ASAN_OPTIONS": _ASAN_OPTIONS, "PYTHONMALLOC": "malloc"}


def _fix_addresses():
    """Before GCC 14, the sanitizer hangs in one start of four where Linux randomizes 32 bits of an address."""
    CDLL(None).personality(_ADDR_NO_RANDOMIZE)


def run(options, sources=SOURCES):
    """Return the exit code. Without the sanitizers, Python's own checks of the heap take their place."""
    sanitizers = sanitizer_environment()
    if not sanitizers:
        sys.stdout.write("twins: WITHOUT SANITIZERS, which need Linux and GCC with libasan and libubsan\n")
    inputs = [options.only or "", options.seed, 0, options.runs]
    if options.replay:
        inputs = [*options.replay.read_text().split(), 1]
    with tempfile.TemporaryDirectory() as folder:
        library, last_input = Path(folder, "_native.abi3.so"), Path(folder, "last-input")
        if failure := build(library, _FLAGS if sanitizers else ["-O0"], sources):
            return f"twins: {failure}"
        program = "import sys, tests.fuzz.twins as twins; twins.main(*sys.argv[1:])"
        code = subprocess.call(
            [sys.executable, "-X", "faulthandler", "-c", program, *map(str, [library, last_input, *inputs])],
            cwd=ROOT,
            env=os.environ | {"ODRADEK_PURE_PYTHON": "1", "PYTHONMALLOC": "debug"} | sanitizers,
            preexec_fn=_fix_addresses if sanitizers else None,
        )
        if code and last_input.exists() and last_input.read_text():
            path = options.replay or options.out / f"twins-seed-{options.seed}.txt"
            path.write_text(last_input.read_text().strip())
            again = f'make fuzz ARGS="twins --replay {path}"'
            sys.stdout.write(f"twins: FINDING in {path.read_text()}, exit code {code}\n    {again}\n")
    return int(code != 0)
