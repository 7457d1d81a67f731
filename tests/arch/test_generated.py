"""Generated modules are what their sources say."""

from __future__ import annotations

import importlib.util
import re
from types import ModuleType

from tests.support.places import ROOT


def _tool() -> ModuleType:
    path = ROOT / "proto" / "tools" / "compile_protos.py"
    spec = importlib.util.spec_from_file_location("compile_protos", path)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_nothing_generated_is_stale() -> None:
    tool = _tool()
    wanted = tool.generated()
    assert wanted
    assert tool.stale(wanted) == [], "make generate"


def test_a_changed_and_a_forgotten_file_are_stale() -> None:
    tool = _tool()
    wanted = tool.generated()
    changed, forgotten, *_ = sorted(wanted)
    rest = {path: content for path, content in wanted.items() if path != forgotten}
    assert tool.stale(rest | {changed: b"something else"}) == [changed, forgotten]


def test_no_generated_module_refuses_a_library_older_than_its_compiler() -> None:
    for path in (ROOT / "proto/odradek").rglob("*_pb2*.py"):
        assert not re.search("runtime_version|grpc.__version__", path.read_text(encoding="utf-8")), path


def test_every_public_service_has_stubs():
    for path in (ROOT / "proto/odradek/v1").glob("*.proto"):
        if "\nservice " in path.read_text():
            importlib.import_module(f"odradek.v1.{path.stem}_pb2_grpc")
