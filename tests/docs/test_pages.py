"""The first commands of each page run as they stand; the other calls of `odradek` parse, and links resolve."""

from __future__ import annotations

import argparse
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest
from tests.docs.follow import SKIPPED, first_blocks, matches
from tests.support.markdown import blocks
from tests.support.places import ROOT

from odradek.node import cli

#: Folders that tools fill. Those whose name begins with a dot are left out too.
GENERATED = {"__pycache__", "build", "data", "dist", "node_modules", "target"}
SOURCE_SUFFIXES = {".py", ".proto", ".sh", ".toml", ".yaml", ".properties", ".md", ""}


def files() -> Iterator[Path]:
    for folder, below, names in os.walk(ROOT):
        below[:] = sorted(name for name in below if name[0] != "." and name not in GENERATED)
        yield from (Path(folder, name) for name in sorted(names) if name[0] != ".")


FILES = list(files())
DOCUMENTS = [path for path in FILES if path.suffix == ".md"]
INDEX = ROOT / "docs" / "README.md"
PAGES = [path.relative_to(ROOT).as_posix() for path in DOCUMENTS if INDEX.parent in path.parents]
#: Pages that begin with text alone.
FOR_READING = [
    "docs/README.md",
    "docs/benchmarks.md",
    "docs/operate/buckets.md",
    "docs/operate/failures.md",
    "docs/operate/production.md",
    "docs/operate/schema-registry.md",
    "docs/operate/upgrades.md",
    "docs/reference/amqp.md",
    "docs/reference/anomalies.md",
    "docs/reference/backups.md",
    "docs/reference/cli.md",
    "docs/reference/grpc.md",
    "docs/reference/metrics.md",
    "docs/reference/nodes.md",
    "docs/reference/permissions.md",
    "docs/reference/protocol.md",
    "docs/reference/queues.md",
    "docs/reference/settings.md",
    "docs/reference/python.md",
    "docs/start/alternatives.md",
    "docs/start/coming-from-kafka.md",
    "docs/start/concepts.md",
    "docs/start/troubleshooting.md",
    "docs/use/guarantees.md",
]
FOLLOWED = ["README.md", *(page for page in PAGES if page not in FOR_READING)]
#: CI has the time for the first lesson of the course, and other tests run the commands of the slowest pages.
SLOW_PAGES = [
    *(page for page in PAGES if re.match(r"docs/course/(0[2-9]|10)-", page)),
    *(f"docs/operate/{name}.md" for name in ("cluster", "restore", "standby", "tiered-storage")),
    "docs/secure/security.md",
]


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "page",
    [pytest.param(one, marks=pytest.mark.long if one in SLOW_PAGES else pytest.mark.ci) for one in FOLLOWED],
)
def test_the_reader_of_a_page_gets_going(page: str) -> None:
    command = [sys.executable, "-m", "tests.docs.follow", page]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=280, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_guides_work_one_after_another_on_one_node() -> None:
    first = "docs/use/queues.md"  # it shows a list of all queues
    others = [page for page in FOLLOWED if page.startswith("docs/use/") and page != first]
    command = [sys.executable, "-m", "tests.docs.follow", first, *others]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=580, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.timeout(300)
@pytest.mark.parametrize("page", ["docs/start/coming-from-sqs.md", "docs/use/sqs.md", "docs/use/sns.md"])
def test_the_pages_on_sqs_and_sns_work_to_their_end(page: str) -> None:
    command = [sys.executable, "-m", "tests.docs.follow", "--whole", page]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=280, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_pages_that_are_not_followed_begin_without_commands() -> None:
    assert [page for page in FOR_READING for block in first_blocks(page) if block.language == "sh"] == []


def test_continuous_integration_runs_the_command_that_is_left_out() -> None:
    assert SKIPPED in (ROOT / ".ci" / "run").read_text()


def test_an_output_is_compared() -> None:
    assert matches("a ... c\n...\nd", "a b c\nx\ny\nd\n")
    assert matches("...\na\n...", "a")
    assert not matches("a ... c", "a b\nc")
    assert not matches("orders 1", "orders 2")


def commands(document: Path) -> Iterator[list[str]]:
    """The words of every call of `odradek`, in pipes too, but for those that a `$(...)` completes."""
    for block in blocks(document.read_text(encoding="utf-8"), whole=True):
        if block.language != "sh":
            continue
        text = ""
        for line in block.text.replace("\\\n", " ").splitlines(keepends=True):
            text += line
            lexer = shlex.shlex(text, posix=True, punctuation_chars=True)
            lexer.whitespace_split = True
            try:
                words = [*lexer, ";"]
            except ValueError:  # quotes that a later line closes
                continue
            text = ""
            call: list[str] = []
            for word in words:
                if not set(word) <= set("|;&()<>"):
                    call.append(word)
                else:
                    if call[:1] == ["odradek"] and "$" not in call:
                        yield call[1:]
                    call = []


@pytest.fixture(scope="module")
def parser() -> argparse.ArgumentParser:
    return cli._parser()


@pytest.mark.parametrize("document", DOCUMENTS, ids=lambda path: path.relative_to(ROOT).as_posix())
def test_every_command_line_parses(parser: argparse.ArgumentParser, document: Path) -> None:
    for arguments in commands(document):
        try:
            parser.parse_args(arguments)
        except SystemExit as stopped:
            assert stopped.code == 0, f"odradek {shlex.join(arguments)}"


def prose(document: Path) -> str:
    return re.sub(
        r"^ *```.*?^ *```$", "", document.read_text(encoding="utf-8"), flags=re.DOTALL | re.MULTILINE
    )


def links(document: Path) -> list[str]:
    """The targets of the relative links."""
    return [target for target in re.findall(r"\]\(([^)\s]+)\)", prose(document)) if ":" not in target]


@cache
def anchors(document: Path) -> set[str]:
    """The anchors that GitHub gives the headings."""
    headings = re.findall(r"^#+ (.+)$", prose(document), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def resolves(path: Path, anchor: str) -> bool:
    return path.exists() and (not anchor or anchor in anchors(path.resolve()))


def test_every_page_is_in_the_index() -> None:
    listed = {INDEX, *(INDEX.parent / target for target in links(INDEX))}
    assert [page for page in PAGES if ROOT / page not in listed] == []


def test_links_lead_to_files_and_headings() -> None:
    broken = []
    for document in DOCUMENTS:
        for target in links(document):
            file, _, anchor = target.partition("#")
            if not resolves(document.parent / file if file else document, anchor):
                broken.append(f"{document.relative_to(ROOT)}: {target}")
    assert broken == []


def test_the_pages_that_the_source_names_exist() -> None:
    named = [
        (path.relative_to(ROOT).as_posix(), page, anchor)
        for path in FILES
        if path.suffix in SOURCE_SUFFIXES
        for page, anchor in re.findall(
            r"(docs/[\w/-]+\.md)(?:#([\w-]+))?", path.read_text("utf-8", "replace")
        )
    ]
    assert any(file.endswith(".py") for file, _, _ in named)
    assert [(file, page, anchor) for file, page, anchor in named if not resolves(ROOT / page, anchor)] == []
