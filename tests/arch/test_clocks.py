"""Code that may run in the process of an application's test reads the time from `odradek.common.clock`.

freezegun and time-machine stop or move the clocks of `time` and `datetime`."""

import ast
import re

import pytest
from tests.support.places import ROOT

MAY_READ_ANY_CLOCK = (
    "common/clock.py",
    # Only the command runs these, in a process of its own.
    "client/backup/",
    "client/cli/",
    "common/object_store/",
    "migrate/",
    # OpenTelemetry ends a span by the application's clock, so it must begin by the same.
    "client/tracing/processing.py",
)
_FAKED = re.compile(r"(time|monotonic|perf_counter|clock_gettime)(_ns)?")
_FAKED_WITHOUT_ARGUMENT = ("gmtime", "localtime")
_SUSPECT = re.compile(r"import .*\btime\b|from time |\.(now|utcnow|today)\b")


def _reads_clock(node):
    match node:
        case ast.ImportFrom(module="time", names=names):
            return any(_FAKED.fullmatch(one.name) or one.name in _FAKED_WITHOUT_ARGUMENT for one in names)
        case ast.Import(names=names):
            return any(one.name == "time" and one.asname for one in names)
        case ast.Call(func=ast.Attribute(value=ast.Name("time"), attr=name), args=[]):
            return name in _FAKED_WITHOUT_ARGUMENT
        case ast.Attribute(value=ast.Name("time"), attr=name):
            return bool(_FAKED.fullmatch(name))
        case ast.Attribute(
            value=ast.Name(owner) | ast.Attribute(attr=owner), attr="now" | "utcnow" | "today"
        ):
            return owner in ("datetime", "date")
    return False


def _lines_that_read_a_clock(text):
    nodes = ast.walk(ast.parse(text)) if _SUSPECT.search(text) else ()
    return [node.lineno for node in nodes if _reads_clock(node)]


@pytest.mark.parametrize(
    "text",
    [
        "import time; time.time()",
        "import time; clock = time.monotonic_ns",
        "import time; time.gmtime()",
        "import time as clock",
        "from time import perf_counter, sleep",
        "datetime.now(UTC)",
        "datetime.date.today()",
    ],
)
def test_each_way_to_read_a_clock_is_found(text):
    assert _lines_that_read_a_clock(text) == [1]


def test_the_client_and_the_node_read_only_the_real_clocks():
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for top in (ROOT / folder / "odradek" for folder in ("proto", "storage", "raft", "node", "client"))
        for path in top.rglob("*.py")
        if not path.relative_to(top).as_posix().startswith(MAY_READ_ANY_CLOCK)
        for line in _lines_that_read_a_clock(path.read_text(encoding="utf-8"))
    ]
    assert not found, "use odradek.common.clock, or the time of the event loop:\n" + "\n".join(found)
