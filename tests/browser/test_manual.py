"""The site that `make docs` builds. A page that asks another host, or logs an error, fails its test."""

import functools
import http.server
import threading

import pytest
from playwright.sync_api import expect
from scripts.build_site import build
from tests.support.markdown import blocks
from tests.support.places import ROOT


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return build(ROOT, tmp_path_factory.mktemp("manual"))


@pytest.fixture
def tab(site, new_page):
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield new_page(f"http://127.0.0.1:{server.server_port}/")
        server.shutdown()


def test_a_search_leads_to_the_page(tab):
    tab.goto("index.html")
    tab.get_by_role("button", name="Search").click()
    tab.get_by_role("combobox").fill("MirrorMaker")
    tab.locator("a[href*='coming-from-kafka.html#']:visible").first.click()
    expect(tab.locator("h1")).to_contain_text("Kafka")


def test_all_diagrams_parse_and_are_drawn(site, tab):
    tab.goto("docs/start/concepts.html")
    expect(tab.locator("div.mermaid").first).to_be_visible()
    found = (block for page in site.parent.rglob("*.md") for block in blocks(page.read_text(), whole=True))
    diagrams = [block.text for block in found if block.language == "mermaid"]
    assert diagrams
    for diagram in diagrams:
        assert tab.evaluate("text => mermaid.parse(text)", diagram)


@pytest.mark.parametrize("link", ["gone.md", "gone.py", "README.md#gone"])
def test_a_broken_link_fails_the_build(link, tmp_path, capfd):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# Index\n")
    (tmp_path / "README.md").write_text(f"# Home\n\n[Index](docs/README.md) and [more]({link})\n")
    with pytest.raises(SystemExit) as failed:
        build(tmp_path, tmp_path / "build")
    assert f"broken link: {link}" in str(failed.value) or "anchor does not exist" in capfd.readouterr().err
