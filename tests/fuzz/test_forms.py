"""The compiled core: it is loaded, and it does what the plain modules do. Planted faults show that the fuzzer sees."""

import os
import re
from argparse import Namespace
from pathlib import Path

import pytest
from scripts.build_native import missing_tool
from tests.fuzz import calls, forms
from tests.support.compiled_sources import copy_compiled_sources
from tests.support.places import ROOT

import odradek
from odradek.common import native
from odradek.common.native_sources import MODULES, find_source

needs_compiler = pytest.mark.skipif(
    bool(missing_tool()), reason=f"the compiled core is not tested: {missing_tool()}"
)


def fuzz(folder, root=ROOT, **options):
    defaults = {"only": None, "seed": 1, "runs": 60, "replay": None, "out": folder}
    return forms.run(Namespace(**defaults | options), root)


def skip_without_sanitizers():
    if not forms.sanitizer_environment():
        pytest.skip("the use of memory is not tested: that needs Linux and GCC with libasan and libubsan")


def offered_to_python(module):
    """Return the public functions that a `.pxd` file declares with `cpdef`, and the classes with such methods."""
    names, last_class = set(), None
    for line in Path(find_source(module, ".pxd", odradek.__path__)).read_text().splitlines():
        if found := re.match(r"cdef class (\w+)", line):
            last_class = found[1]
        elif found := re.match(r"( *)cpdef [^(]*?(\w+)\(", line):
            names.add(last_class if found[1] else found[2])
    return {name for name in names if not name.startswith("_")}


@pytest.mark.parametrize("module", MODULES)
def test_a_compiled_module_has_a_generator_for_all_that_it_offers(module):
    fuzzed = {name for name in calls.generators() if calls.owner_of(name).__name__ == module}
    assert fuzzed >= offered_to_python(module), "write call_NAME in a file tests/fuzz/calls_*.py"
    assert fuzzed or module == "odradek.proto.cursor"  # the others reach all of it


@needs_compiler
def test_the_compiled_core_is_loaded():
    assert native.COMPILED or os.environ.get("ODRADEK_PURE_PYTHON") == "1", native.WHY_NOT_COMPILED


@pytest.mark.ci
@needs_compiler
def test_both_forms_do_the_same(tmp_path):
    assert fuzz(tmp_path) == 0
    skip_without_sanitizers()


_COPY = "return None\n        self.check(at, size)\n        return memory.to_bytes(self._address, at, size)"


def _with_call(function):
    """Return `_COPY` with a call that changes the count of the copy's references."""
    call = f"ctypes.pythonapi.{function}(ctypes.py_object(made))"
    return _COPY.replace("return memory", "import ctypes; made = memory") + f"; {call}; return made"


#: By what the fuzzer must report: a text in `proto/cursor`, and what replaces it in the compiled form.
PLANTED = {
    "heap-buffer-overflow": (_COPY, _COPY.removesuffix(")") + " + 2)[:size]"),
    "runtime error: shift exponent": ("(raw >> 1 & _INT64_MAX)", "(raw >> 65 & _INT64_MAX)"),
    "OverflowError": ("return (a + _INT64_MIN) + (b + _INT64_MIN)", "return a + b"),
    "_run differs": ("if bits_left <= 7 and byte >> bits_left:", "if shift > 63:"),
    "leaks or loses: {'memory'": (_COPY, _with_call("Py_IncRef")),
    # An object that is freed too early shows as a crash or as another result.
    "FINDING": (_COPY, _with_call("Py_DecRef")),
}


@pytest.mark.long
@needs_compiler
@pytest.mark.parametrize("finding", PLANTED)
def test_a_planted_fault_is_found_and_can_be_replayed(tmp_path, capfd, finding):
    skip_without_sanitizers()
    copy_compiled_sources(tmp_path)
    old, new = PLANTED[finding]
    cursor = tmp_path / "proto/odradek/proto/cursor.py"
    assert cursor.read_text().count(old) == 1
    cursor.write_text(cursor.read_text().replace(old, new))
    for options in {"only": "read_run scan_run", "runs": 1000}, {"replay": tmp_path / "forms-seed-1.txt"}:
        assert fuzz(tmp_path, tmp_path, **options) == 1
        assert finding in "".join(capfd.readouterr())
