"""Says whether jepsen-lite has changed since its own tests last passed. `make test-ci` runs those only then."""

from __future__ import annotations

import hashlib

from tests.support.places import ROOT

TESTS = ["tests/unit/jepsen", "tests/jepsen"]
#: The locked versions count too, because the harness is built on other projects' clients.
SOURCES = ["jepsen-lite/odradek", *TESTS, "tests/support/jepsen_fakes.py", "constraints.txt"]
PASSED = ROOT / "tests" / "harness.sha256"


def digest() -> str:
    found = hashlib.sha256()
    for source in (ROOT / one for one in SOURCES):
        for path in sorted(source.rglob("*")) if source.is_dir() else [source]:
            if path.is_file() and "__pycache__" not in path.parts:
                found.update(path.relative_to(ROOT).as_posix().encode() + b"\0" + path.read_bytes())
    return found.hexdigest()


def has_changed() -> bool:
    return PASSED.read_text().strip() != digest()


def record_pass() -> None:
    PASSED.write_text(digest() + "\n")
