"""The page on web applications shows the files of client/examples/web, which tests/compat/web runs."""

from __future__ import annotations

from tests.support.markdown import blocks
from tests.support.places import ROOT

PAGE = ROOT / "docs" / "use" / "web-applications.md"
EXAMPLES = ROOT / "client" / "examples" / "web"
COMMENT_MARKS = {"python": "# ", "sql": "-- "}


def test_the_code_of_the_page_is_that_of_the_examples() -> None:
    shown = {}
    for block in blocks(PAGE.read_text(encoding="utf-8"), whole=True):
        if block.language in COMMENT_MARKS:
            heading, _, code = block.text.partition("\n")
            shown[heading.removeprefix(COMMENT_MARKS[block.language])] = code
    files = [*EXAMPLES.rglob("*.py"), *EXAMPLES.rglob("*.sql")]
    files.remove(EXAMPLES / "django_shop" / "nightly.py")  # the page links it
    assert shown == {
        path.relative_to(EXAMPLES).as_posix(): path.read_text(encoding="utf-8") for path in files
    }
