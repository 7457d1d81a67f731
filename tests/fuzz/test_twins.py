"""The C part: it is loaded, it is small, and it does what its twins do. Planted faults show that the fuzzer sees."""

import os
import shutil
from argparse import Namespace
from pathlib import Path

import pytest
from scripts.build_native import SOURCES, missing_tool
from tests.fuzz import sanitized

from odradek.common import native

MAX_C_LINES = 1500
needs_compiler = pytest.mark.skipif(
    bool(missing_tool()), reason=f"the C part is not tested: {missing_tool()}"
)


def fuzz(folder, sources=SOURCES, **options):
    defaults = {"only": None, "seed": 1, "runs": 60, "replay": None, "out": folder}
    return sanitized.run(Namespace(**defaults | options), sources)


def skip_without_sanitizers():
    if not sanitized.sanitizer_environment():
        pytest.skip("C's use of memory is not tested: that needs Linux and GCC with libasan and libubsan")


def test_the_c_part_is_small():
    lines = [line for source in SOURCES for line in source.read_text().splitlines()]
    assert 100 < len(lines) <= MAX_C_LINES
    assert [line for line in lines if len(line) > 120] == []


@needs_compiler
def test_the_c_part_is_loaded():
    assert native.COMPILED or os.environ.get("ODRADEK_PURE_PYTHON") == "1", native.WHY_NOT_COMPILED


@pytest.mark.ci
@needs_compiler
def test_c_does_what_its_twins_do(tmp_path):
    assert fuzz(tmp_path) == 0
    skip_without_sanitizers()


#: By what the fuzzer must report: the file, a text in it, and what replaces that.
PLANTED = {
    "heap-buffer-overflow": ("native.h", "bits && in->at < in->end", "bits && in->at <= in->end"),
    "runtime error: signed integer overflow": ("native.h", "(int64_t)((uint64_t)a + (uint64_t)b)", "a + b"),
    "scan_run differs": ("records.c", "record.key.size < 0", "record.key.size <= 0"),
    "_run differs": ("native.h", "|| byte >> (bits - shift) == 0", "|| true"),
    "leaks or loses: {'memory'": ("native.c", "PyMem_Free(out->data);", ""),
    "only in C or only in Python: {'scan_run'}": ("records.c", '{"scan_run", scan_run, METH_VARARGS},', ""),
    "generator for {'new'}": ("records.c", '{"scan_run",', '{"new", scan_run, METH_VARARGS}, {"scan_run",'),
    # An object that is freed too early shows as a crash or as changed arguments.
    "": (
        "records.c",
        "Py_XDECREF(header);",
        "Py_XDECREF(header); Py_XDECREF(header);",
    ),
}


@pytest.mark.long
@needs_compiler
@pytest.mark.parametrize("finding", PLANTED)
def test_a_planted_fault_is_found_and_can_be_replayed(tmp_path, capfd, finding):
    skip_without_sanitizers()
    name, old, new = PLANTED[finding]
    sources = [Path(shutil.copy(source, tmp_path)) for source in SOURCES]
    text = (tmp_path / name).read_text()
    assert text.count(old) == 1
    (tmp_path / name).write_text(text.replace(old, new))
    only = None if "METH_VARARGS" in old + new else "scan_run read_run encode_entries"
    assert fuzz(tmp_path, sources, only=only, runs=1000) == 1
    assert finding in capfd.readouterr().err
    for replay in tmp_path.glob("twins-seed-1.txt"):
        assert fuzz(tmp_path, sources, replay=replay) == 1
        assert finding in capfd.readouterr().err
