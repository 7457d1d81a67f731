"""The page on web applications shows files of client/examples/web, which tests/compat/web runs."""

from __future__ import annotations

from tests.support.markdown import blocks
from tests.support.places import ROOT

PAGE = ROOT / "docs" / "use" / "web-applications.md"
EXAMPLES = ROOT / "client" / "examples" / "web"
SHOWN = ("signups.py", "django_shop/views.py", "django_shop/worker.py")


def test_the_code_of_the_page_is_that_of_the_examples() -> None:
    shown = {}
    for block in blocks(PAGE.read_text(encoding="utf-8"), whole=True):
        if block.language == "python":
            heading, _, code = block.text.partition("\n")
            shown[heading.removeprefix("# ")] = code
    assert shown == {name: (EXAMPLES / name).read_text(encoding="utf-8") for name in SHOWN}
