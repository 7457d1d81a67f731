"""`odradek start` without a configuration prints the address of a console, which it loads at the first request."""

import json
import os
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from tests.support.processes.servers import HOST, free_port
from tests.support.waiting import wait_until

APIS = [
    f"odradek.node.api.{name}" for name in ("console", "json_api", "management", "registry", "http.logins")
]
LAZY = ("starlette", "uvicorn", *APIS)
get = build_opener(ProxyHandler({})).open


@contextmanager
def started(folder, *options):
    """The URL that the node prints, and a function that returns its output, with each module that it has imported."""
    folder.mkdir(exist_ok=True)
    output = folder / "output"
    command = [Path(sys.executable).with_name("odradek"), "start", "--grpc", f"{HOST}:0", *options]
    environment = os.environ | {"PYTHONPROFILEIMPORTTIME": "1"}
    with (
        output.open("wb") as file,
        subprocess.Popen(command, cwd=folder, env=environment, stdout=file, stderr=file) as node,
    ):
        try:
            printed = lambda: re.search(r"Console: (http://127\.0\.0\.1:\d+/)", output.read_text())  # noqa: E731
            yield wait_until(printed, 60, lambda: output.read_text()[-3000:])[1], output.read_text
        finally:
            node.terminate()


def create_topic(url, **fields):
    body, headers = json.dumps(fields).encode(), {"content-type": "application/json"}
    return get(Request(f"{url}odradek.v1.TopicService/CreateTopic", body, headers)).status


def imported(output):
    return [name for name in LAZY if re.search(rf"^import time:.*\| +{re.escape(name)}\b", output(), re.M)]


@pytest.mark.ci
def test_the_console_is_loaded_at_its_first_request(tmp_path):
    with started(tmp_path, "--listen", f"{HOST}:0") as (url, output):
        assert imported(output) == []
        assert get(f"{url}healthz/ready").status == 200
        assert b"odradek_event_loop_lag_seconds_count" in get(f"{url}metrics").read()
        assert imported(output) == ["starlette", "uvicorn"]
        assert create_topic(url, name="t") == 200
        assert imported(output) == list(LAZY)


@pytest.mark.long
def test_a_second_node_with_two_processes_has_a_console_of_its_own(tmp_path):
    options = "--processes", "2", "--set", "odradek.log.format=json"
    with (
        started(tmp_path / "first", "--listen", f"{HOST}:{free_port()}") as (first, _),
        started(tmp_path / "second", "--listen", f"{HOST}:{free_port()}", *options) as (second, output),
    ):
        assert first != second
        events = [json.loads(line) for line in output().splitlines() if line.startswith("{")]
        assert f"Console: {second}" in [event["message"] for event in events]
        assert create_topic(second, name="t", replicationFactor=2) == 200
