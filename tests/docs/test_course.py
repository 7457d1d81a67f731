"""Each chapter of the course has the parts that its introduction promises. `test_pages` runs the chapters singly."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from tests.docs.follow import COURSE, FILE_NAME
from tests.support.markdown import blocks
from tests.support.places import ROOT

CHAPTERS = sorted((ROOT / COURSE).glob("[0-9]*.md"))


@pytest.mark.parametrize("chapter", CHAPTERS, ids=lambda path: path.stem)
def test_a_chapter_has_a_diagram_short_programs_and_something_to_break(chapter: Path) -> None:
    page = chapter.read_text(encoding="utf-8")
    found = list(blocks(page, whole=True))
    assert {"mermaid", "python"} <= {block.language for block in found}
    for program in (block.text for block in found if block.language == "python"):
        assert FILE_NAME.match(program)
        assert len(program.splitlines()) < 40, program
    breaking = page.partition("\n## Break it\n")[2]
    assert {"sh", "text"} <= {block.language for block in blocks(breaking, whole=True)}


@pytest.mark.long
@pytest.mark.timeout(600)
def test_the_chapters_work_in_order_on_one_node() -> None:
    pages = [COURSE + name for name in ("README.md", *(chapter.name for chapter in CHAPTERS))]
    command = [sys.executable, "-m", "tests.docs.follow", *pages]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=580, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
