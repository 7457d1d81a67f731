"""The examples behind the first program of a page run as they stand, one after another, in one event loop."""

from __future__ import annotations

import ast
import asyncio
import inspect
import re

import pytest
from tests.support.places import ROOT

from odradek.testing import Broker

DOCS = ROOT / "docs" / "use"

#: A line that each example prints.
EXPECTED = {
    "python.md": ["1000", "9 b'9'", "0 1 1000"],
    "patterns.md": [
        "notified of b'parcel 1'",
        "KeyError b'pears'",
        "paid b'100'",
        "70 deposited",
        "completed {'flight': 'trip-1/flight for alice', 'hotel': 'trip-1/hotel for alice', "
        "'payment': 'trip-1/payment for alice'}",
    ],
}


# An example of python.md ends with a poll that waits for five seconds.
@pytest.mark.parametrize("page", [pytest.param("python.md", marks=pytest.mark.ci), "patterns.md"])
async def test_the_examples_run(page: str, capsys: pytest.CaptureFixture[str]) -> None:
    blocks = re.findall(r"```python\n(.*?)```", (DOCS / page).read_text(encoding="utf-8"), re.DOTALL)
    names: dict[str, object] = {"asyncio": asyncio}
    async with Broker() as broker, asyncio.timeout(60):
        with broker.as_default():
            for block in blocks:
                if block.startswith("# "):  # a program, which the test of the pages runs
                    continue
                source = block.replace("localhost:50051", broker.grpc_servers)
                code = compile(source, block.splitlines()[0], "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)
                outcome = eval(code, names)
                if inspect.iscoroutine(outcome):
                    await outcome
    printed = capsys.readouterr().out.splitlines()
    assert [line for line in EXPECTED[page] if line not in printed] == []
