"""Short runs from the command line, as a user starts them: on all that this machine has, and on as little as possible.

They need root and what `capabilities.ESSENTIAL` names; skipped, saying what is missing, where that is not there. What a
run of eight minutes proves is in jepsen-lite/README.md; these show that the harness and the cluster fit together.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from odradek.jepsen import history
from odradek.jepsen.db import capabilities

_RUN = (
    "run --tiers --workload all --nemesis default --seconds 30 --interval 10-14 --spacing 3-6 --quiet 0 "
    "--at-least all=5,power=2,power-all=1 --acknowledged 2000 --seed 20"
)
_LEAST = (
    "run --nodes 1 --workload idempotent --nemesis all --seconds 8 --interval 6-6 --spacing 1-2 --quiet 0 "
    "--at-least kill=1 --rate 200 --seed 3"
)
pytestmark = pytest.mark.timeout(400)


@pytest.fixture(autouse=True, scope="module")
def _able() -> None:
    unable = capabilities.probe().unable()
    if unable is not None:
        pytest.skip(f"no fault injection here: {unable}")


def _verdict(run: str, folder: Path, path: str) -> tuple[dict[str, Any], str]:
    """Of a run that ended well, with what it printed."""
    command = [sys.executable, "-m", "odradek.jepsen", *run.split(), "--folder", str(folder)]
    environment = os.environ | {"PATH": path}
    done = subprocess.run(command, capture_output=True, text=True, timeout=380, env=environment)
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-2000:]
    return json.loads((folder / "verdict.json").read_text()), done.stdout


@pytest.mark.long
def test_a_short_run_is_valid(tmp_path: Path) -> None:
    folder = tmp_path / "run"
    verdict, _ = _verdict(_RUN, folder, os.environ["PATH"])
    assert verdict["valid"] is True
    assert verdict["power_cuts_of_all"] >= 1
    assert "</html>" in (folder / "report.html").read_text()
    assert (folder / "junit.xml").exists()
    events = [event for event in history.join(folder.glob("history/*.jsonl")) if event.type == "ok"]
    protocols = {event.process: event.more.get("protocol") for event in events if event.f == "subscribe"}
    commits = {
        (event.value["group"], protocols.get(event.process)) for event in events if event.f == "commit"
    }
    assert {("migrating", "classic"), ("migrating", "consumer"), ("streams", None)} <= commits
    assert verdict["checkers"]["share"] == verdict["checkers"]["amqp"] == "passed"
    assert verdict["checkers"]["sqs"] == verdict["checkers"]["tiers"] == "passed"
    assert verdict["operations"]["share-ack"]["ok"] > 50


def test_faults_whose_programs_are_missing_are_left_out_and_the_rest_runs(tmp_path: Path) -> None:
    programs = tmp_path / "bin"
    programs.mkdir()
    for name in (*capabilities.TOOLS, "sh"):
        (programs / name).symlink_to(str(shutil.which(name)))
    verdict, told = _verdict(_LEAST, tmp_path / "run", str(programs))
    assert verdict["valid"] is True
    assert verdict["faults"].get("kill")
    skipped = {line.split()[1]: line for line in told.splitlines() if "SKIPPED" in line}
    assert "partition-one" in skipped["nft"] and "lost answers" in skipped["nft"]
    assert "slow-disk" in skipped["freeze"] and "link-slow" in skipped["ss-kill"]
