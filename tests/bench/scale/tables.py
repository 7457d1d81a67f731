"""The tables of `make bench SUITE=scale`, for the terminal and for docs/benchmarks.md."""

from collections.abc import Mapping
from typing import Any

from tests.bench import report
from tests.bench.definitions import FLUSHING, KAFKA, ODRADEK, OTHER, RABBITMQ, Scenario
from tests.bench.scale import loads, rivals
from tests.bench.scale.versions import RELEASE

SCENARIOS = [*loads.SCENARIOS, rivals.SCENARIO]
_BESIDE_RELEASE = {OTHER: f"Release {RELEASE}", ODRADEK: ODRADEK}
_BESIDE_RIVALS = {
    RABBITMQ: RABBITMQ,
    FLUSHING: FLUSHING,
    KAFKA: KAFKA,
    OTHER: "Odradek, 1 process",
    ODRADEK: "Odradek, 2 processes",
}
"""The headings by column."""


def _cells(scenario: Scenario, row: report.Row, has_targets: bool) -> dict[str, str]:
    if scenario is rivals.SCENARIO:
        headings, ratios = _BESIDE_RIVALS, {RABBITMQ: "× RabbitMQ", KAFKA: "× Kafka"}
    else:
        headings, ratios = _BESIDE_RELEASE, {OTHER: f"× {RELEASE}"}
    cells = {"What": row.line.words, "unit": row.line.unit}
    cells |= {heading: report.figure(row.values.get(column)) for column, heading in headings.items()}
    cells |= {heading: report.figure(row.times_better(column)) for column, heading in ratios.items()}
    if has_targets:
        cells["targets reached"] = row.judged_cells()["targets reached"]
    return cells


def tables(samples: Mapping[str, Any], for_terminal: bool) -> str:
    """A table for each scenario that has samples. Only the terminal shows the targets."""
    text = ""
    for scenario in SCENARIOS:
        cells = [_cells(scenario, row, for_terminal) for row in report.rows_of(scenario.loads, samples)]
        text += report.titled_table(scenario.title, cells, aligned=for_terminal)
    return text


def write_section(results: Mapping[str, Any]) -> None:
    """Exits if a load has not run in full."""
    rounds = report.rounds_in_words({"scale": SCENARIOS}, {"scale": results})
    facts = results["facts"] | {"A core of the model": results["model_core"]}
    report.write_tables("scale", facts, rounds, tables(results["samples"], for_terminal=False))
