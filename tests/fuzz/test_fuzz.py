"""A short, seeded run of each target, and planted faults that the fuzzer must report."""

import os
import re
import subprocess
import sys
from importlib.util import find_spec

import pytest
from tests.fuzz.engine import TARGETS
from tests.support.places import ROOT

#: By target: of how many seeds one is taken, and the mutated inputs.
SHORT = {
    "codec": (7, 2000),
    "records": (4, 500),
    "node": (1, 90),
    "cluster": (5, 0),
    "secured": (3, 0),
    "logins": (1, 500),
    "amqp": (1, 300),
}
#: Compiling the codecs of all APIs would be most of a run that tests the fuzzer itself.
ONLY_LIST_OFFSETS = "from tests.fuzz import formats, inputs; inputs.every_version = lambda _: [(2, 8)]"


def fuzz(folder, *arguments, before="pass"):
    """In a process of its own, because the caps are those of a process."""
    program = f"from tests.fuzz import engine\n{before}\nengine.main()"
    command = [sys.executable, "-c", program, *map(str, arguments), "--out", folder]
    environment = os.environ | {"PYTHONHASHSEED": "0"}
    return subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)


@pytest.mark.ci
@pytest.mark.parametrize("target", TARGETS)
def test_seeds_and_their_mutations_find_nothing(tmp_path, target):
    every, runs = SHORT[target]
    done = fuzz(tmp_path, target, "--blind", "--every", every, "--runs", runs)
    assert done.returncode == 0, done.stdout + done.stderr
    assert int(re.search(r"(\d+) frames", done.stdout)[1]) > runs


@pytest.mark.ci
@pytest.mark.skipif(not find_spec("atheris"), reason="atheris has no wheel for this platform")
def test_atheris_sees_the_generated_decoders(tmp_path):
    """Nothing else is instrumented here, because it is imported before. libFuzzer fails without any coverage."""
    done = fuzz(tmp_path, "codec", "--runs", 200, before=ONLY_LIST_OFFSETS)
    assert "guided by coverage, no finding" in done.stdout, done.stdout + done.stderr
    covered = [int(count) for count in re.findall(r"cov: (\d+)", done.stderr)]
    assert covered[-1] > covered[0] > 10


@pytest.mark.ci
def test_an_exception_in_a_handler_is_reported_and_can_be_replayed(tmp_path):
    before = (
        "from odradek.node.api.kafka.handlers import partitions; partitions.list_offsets = lambda *_: 1 / 0"
    )
    for arguments in ("--blind", "--runs", 0), ("--replay", tmp_path / "node-seed-1.hex"):
        done = fuzz(tmp_path, "node", *arguments, before=f"{ONLY_LIST_OFFSETS}; {before}")
        assert (done.returncode, "ZeroDivisionError" in done.stdout) == (1, True), done


@pytest.mark.ci
@pytest.mark.parametrize(
    ("fault", "cap", "finding"),
    [
        ("any(False for _ in iter(int, 1))", "CPU_S_MAX = 0.1", "more than 0.1 s of CPU"),
        ("b'x' * (100 << 20)", "MEMORY_BYTES_MAX = 100 << 20", "bytes of memory"),
    ],
)
def test_the_caps(tmp_path, fault, cap, finding):
    before = f"{ONLY_LIST_OFFSETS}; formats.Codec.run = lambda *_: {fault}; engine.{cap}"
    done = fuzz(tmp_path, "codec", "--blind", before=before)
    assert (done.returncode, finding in done.stdout) == (1, True), done
