from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
from tests.support.places import ROOT
from tests.support.processes.pytest_runs import run_pytest

TESTS = """
import os
import time

import pytest


@pytest.mark.parametrize("number", range(6))
def test_it(number):
    with open("who", "a") as file:
        file.write(f"{__name__} {os.environ['PYTEST_XDIST_WORKER']}\\n")
    time.sleep(0.02)
"""


@pytest.mark.long
def test_divided_tests_stay_with_their_file_and_all_clusters_with_one_worker(tmp_path: Path) -> None:
    names = (
        "cluster/test_a",
        "node/test_one",
        "cluster/test_b",
        "clients/test_two",
        "deploy/test_make_cluster",
    )
    folder = tmp_path / "tests" / "compat"
    folder.mkdir(parents=True)
    shutil.copy(Path(__file__).with_name("conftest.py"), folder)
    for name in names:
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / f"{name}.py").write_text(TESTS)
    run = run_pytest(
        tmp_path, "--rootdir=.", "-o", f"pythonpath={ROOT}", "-n", "2", "--dist", "loadfile", "tests/compat"
    )
    assert run.returncode == 0, run.stdout + run.stderr
    ran = [line.split() for line in (tmp_path / "who").read_text().splitlines()]
    workers = {name: {worker for of, worker in ran if of == name} for _, name in map(os.path.split, names)}
    assert all(len(found) == 1 for found in workers.values()), workers
    assert workers["test_a"] == workers["test_b"] == workers["test_make_cluster"]
    assert len({worker for _, worker in ran}) == 2
