"""What the documentation of `odradek.testing` shows is run as it stands."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path

import pytest
from tests.support.places import ROOT
from tests.support.processes.pytest_runs import run_pytest

import odradek.testing

pytestmark = pytest.mark.ci

PAGE = ROOT / "docs" / "use" / "testing.md"
SERVICE = """
import os
from confluent_kafka import Producer

def test_it():
    producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
    producer.produce("orders", b"one")
    assert producer.flush(10) == 0
"""


def examples_of_the_page() -> str:
    """Every block of the page that is a whole test."""
    blocks: list[str] = re.findall(r"```python\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    return "\n".join(block for block in blocks if "\ndef test_" in block or "\nasync def test_" in block)


def example_of_the_package() -> str:
    text = odradek.testing.__doc__ or ""
    return textwrap.dedent(text.partition("\n\n")[2].partition("\n`Broker`")[0])


def test_the_examples_work(tmp_path: Path) -> None:
    (tmp_path / "test_page.py").write_text(examples_of_the_page())
    (tmp_path / "test_package.py").write_text(example_of_the_package())
    (tmp_path / "pytest.ini").write_text("[pytest]\nasyncio_mode = auto\n")
    done = run_pytest(tmp_path)
    assert done.returncode == 0 and "8 passed" in done.stdout, done.stdout + done.stderr


def test_a_service_finds_its_broker_in_the_environment(tmp_path: Path) -> None:
    (conftest,) = re.findall(
        r"```python\n(# conftest.py\n.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL
    )
    (tmp_path / "conftest.py").write_text(conftest)
    (tmp_path / "test_it.py").write_text(SERVICE)
    done = run_pytest(tmp_path)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
