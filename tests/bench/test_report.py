"""docs/benchmarks.md has a place for every table, and the README repeats their figures."""

import re

from tests.bench import report
from tests.support.places import ROOT


def test_each_program_finds_the_place_of_its_table() -> None:
    page = report.PAGE.read_text()
    for name in ("bench", "bench-cluster", "bench-eos", "bench-grpc", "bench-growth"):
        assert "\nnew\n<!--" in report.with_section(page, name, "new\n")


def test_the_readme_has_figures_of_the_page() -> None:
    readme = (ROOT / "README.md").read_text()
    figures = re.findall(r"\| ([\d.,]+ \| [\d.,]+) \|\n", readme)
    assert len(figures) > 3
    assert [pair for pair in figures if f"| {pair} |" not in report.PAGE.read_text()] == []
