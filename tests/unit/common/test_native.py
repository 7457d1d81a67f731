"""When the compiled core is not used, and the reason that a user is given."""

import os
from types import SimpleNamespace

import pytest

from odradek.common import native


@pytest.fixture(autouse=True)
def _not_turned_off(monkeypatch):
    monkeypatch.delenv("ODRADEK_PURE_PYTHON", raising=False)


def test_a_library_that_is_older_than_its_source_is_not_used(monkeypatch, tmp_path):
    (library := tmp_path / "_native.abi3.so").touch()
    core = SimpleNamespace(__file__=str(library), SOURCES="only-in-a-checkout.c native.h")
    monkeypatch.setattr(native, "import_module", lambda _: core)
    assert native._load() == (core, "")
    os.utime(library, (0, 0))
    assert native._load() == (None, "native.h is newer than the compiled core; install Odradek again")


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (ModuleNotFoundError(), "; install a C compiler"),
        (ImportError("wrong ELF class"), "(wrong ELF class); "),
    ],
)
def test_a_library_that_does_not_load_is_no_error(monkeypatch, error, reason):
    def fail(_):
        raise error

    monkeypatch.setattr(native, "import_module", fail)
    core, why = native._load()
    assert core is None and reason in why


def test_a_free_threaded_python_does_not_try_it(monkeypatch):
    monkeypatch.setattr("sys.abiflags", "t")
    monkeypatch.delattr(native, "import_module")
    assert "use CPython with the GIL" in native._load()[1]
