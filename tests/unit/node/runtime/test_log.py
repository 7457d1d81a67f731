"""What a line of the log looks like."""

import io
import json
import logging
import subprocess
import sys

import pytest

from odradek.node.runtime.log import LEVELS, JsonFormatter, LineFormatter, configure_logging


@pytest.fixture(autouse=True)
def _restored():
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    yield
    root.handlers[:] = handlers
    root.setLevel(level)


def _record(text, *arguments):
    record = logging.LogRecord("odradek.node.server.server", logging.INFO, "", 0, text, arguments, None)
    record.created, record.msecs = 1_769_860_800.5, 500.0
    return record


def test_one_event_is_one_line_in_utc():
    line = LineFormatter().format(_record("partition %s\nforged", "t-0"))
    assert line == "2026-01-31T12:00:00.500Z INFO    node.server.server: partition t-0\\nforged"


def test_a_traceback_follows_indented():
    stream = io.StringIO()
    configure_logging("info", stream)
    try:
        raise ValueError("bad\nnews")
    except ValueError:
        logging.getLogger("odradek.x").exception("it broke")
    first, *rest = stream.getvalue().splitlines()
    assert first.endswith("ERROR   x: it broke")
    assert all(line.startswith("    ") for line in rest)


@pytest.mark.parametrize("level", LEVELS)
def test_lower_levels_are_left_out(level):
    stream = io.StringIO()
    configure_logging(level, stream)
    for each in LEVELS:
        logging.getLogger("odradek.x").log(getattr(logging, each.upper()), each)
    said = [line.rpartition(" ")[2] for line in stream.getvalue().splitlines()]
    assert said == list(LEVELS[LEVELS.index(level) :])


def test_configuring_again_replaces_the_stream():
    first, second = io.StringIO(), io.StringIO()
    configure_logging("info", first)
    configure_logging("info", second)
    logging.getLogger("odradek.x").info("once")
    assert first.getvalue() == ""
    assert second.getvalue().count("once") == 1


def test_the_event_loop_stays_quiet_at_debug_level():
    configure_logging("debug", io.StringIO())
    assert not logging.getLogger("asyncio").isEnabledFor(logging.DEBUG)


def test_an_event_in_json_is_one_line_whatever_its_text():
    text = 'a"\n\u2028\udcff'
    (line,) = JsonFormatter("node 1001").format(_record("partition %s", text)).splitlines()
    assert json.loads(line) == {
        "time": "2026-01-31T12:00:00.500Z",
        "level": "INFO",
        "logger": "odradek.node.server.server",
        "message": f"partition {text}",
        "process": "node 1001",
    }


_NOISY = """
import logging, threading, warnings
from odradek.node.runtime.log import configure_logging
from odradek.node.runtime.output import STDERR, NonBlockingOutput

class Broken:
    def __del__(self):
        raise KeyError

output = NonBlockingOutput(STDERR)
configure_logging("info", output, log_format="json")
output._lost = 2
warnings.warn("of a library")
logging.getLogger("library").info("%d", "no number")
thread = threading.Thread(target=int, args=["x"])
thread.start()
thread.join()
Broken()
1 / 0
"""


def test_in_json_python_itself_prints_no_text():
    done = subprocess.run([sys.executable, "-c", _NOISY], capture_output=True, text=True, check=False)
    lost, warning, mistake, *errors = map(json.loads, done.stderr.splitlines())
    assert "2 lines are missing" in lost["message"] and "no number" in mistake["message"]
    assert warning["level"] == "WARNING" and "of a library" in warning["message"]
    names = [one["traceback"].splitlines()[-1].partition(":")[0] for one in errors]
    assert names == ["ValueError", "KeyError", "ZeroDivisionError"] and done.returncode == 1
