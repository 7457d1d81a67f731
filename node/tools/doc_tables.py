"""Writes the tables of docs/ that repeat the code: served APIs, and settings. `python node/tools/doc_tables.py`.

Not shipped. `tests/arch/test_documents.py` fails when a page has another table.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from odradek.node.api.kafka.table import TABLE
from odradek.node.config.definitions import broker_definition, broker_names
from odradek.proto.kafka.api import APIS, ApiKey, request_class, versions

DOCS = Path(__file__).resolve().parents[2] / "docs"
_OF_KAFKA = r" \(Apache Kafka: (\d+)\)"
_API_COLUMNS = 3
_WHY_NOT_SERVED = {
    "Kafka's brokers store the state of share groups with them. Here the group's coordinator stores it, and there is no"
    " topic `__share_group_state`.": (83, 84, 85, 86, 87),
    "In Kafka it needs a Java plug-in that stores descriptions of topologies. Without one, no member sends it.": (
        93,
    ),
    "Only Kafka's controllers send them. Odradek's have their own Raft protocol, and do not form a quorum with"
    " Kafka's.": (52, 53, 54, 59, 70),
    "Served only between the nodes of a cluster, and not advertised to clients.": (
        56,
        58,
        62,
        63,
        67,
        73,
        82,
    ),
}
"""The keys of Kafka that clients cannot use, by reason."""


def _table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in (head, ["---"] * len(head), *rows))


def api_table() -> str:
    """Key, name and versions, three APIs a row."""
    cells: list[tuple[str, str, str]] = []
    for api in sorted(TABLE):
        if not api.is_inter_broker and api.key < ApiKey.OPEN_RAFT_STREAM:  # higher keys are Odradek's own
            name = request_class(api.key).__name__.removesuffix("Request")
            low, high = api.min_version, api.max_version
            cells.append((str(api.key.value), name, str(high) if low == high else f"{low}-{high}"))
    height = -(-len(cells) // _API_COLUMNS)
    cells += [("", "", "")] * (height * _API_COLUMNS - len(cells))
    rows = [[text for cell in cells[row::height] for text in cell] for row in range(height)]
    return _table(["key", "API", "versions"] * _API_COLUMNS, rows)


def unserved_table() -> str:
    """The APIs of Kafka that clients cannot use. Fails unless all others are served in each of Kafka's versions."""
    served = {
        api.key
        for api in TABLE
        if not api.is_inter_broker
        and api.key < ApiKey.OPEN_RAFT_STREAM
        and (api.min_version, api.max_version) == versions(api.key)
    }
    unserved = {key for key in APIS if key < ApiKey.OPEN_RAFT_STREAM} - served
    wrong = unserved ^ {key for keys in _WHY_NOT_SERVED.values() for key in keys}
    assert not wrong, f"add or remove the keys {sorted(map(int, wrong))} in _WHY_NOT_SERVED"

    def named(key: int) -> str:
        low, high = versions(ApiKey(key))
        return f"{key} {APIS[key].name} ({high if low == high else f'{low}-{high}'})"

    rows = [(", ".join(map(named, keys)), reason) for reason, keys in _WHY_NOT_SERVED.items()]
    return _table(("Key, API and versions", "Why"), rows)


def _settings() -> Iterator[tuple[str, str, str]]:
    """Name, default and description."""
    for name in broker_names():
        definition = broker_definition(name)
        assert definition is not None
        yield f"`{name}`", definition.value.default or "", definition.value.documentation


def other_defaults() -> str:
    rows = [
        (name, default, match[1], re.sub(_OF_KAFKA, "", text))
        for name, default, text in _settings()
        if (match := re.search(_OF_KAFKA, text))
    ]
    return _table(("Setting", "Odradek", "Apache Kafka", "Meaning"), rows)


def own_settings() -> str:
    return _table(
        ("Setting", "Default", "Meaning"), [row for row in _settings() if row[0].startswith("`odradek.")]
    )


def pages() -> dict[Path, str]:
    """The pages with the tables between their marks."""
    made: dict[Path, str] = {}
    for file, name, table in (
        ("reference/protocol.md", "api-table", api_table()),
        ("reference/protocol.md", "unserved-table", unserved_table()),
        ("reference/settings.md", "other-defaults", other_defaults()),
        ("reference/settings.md", "own-settings", own_settings()),
    ):
        page = DOCS / file
        text = made.get(page) or page.read_text(encoding="utf-8")
        begin, end = f"<!-- {name}:begin -->\n", f"<!-- {name}:end -->\n"
        head, _, rest = text.partition(begin)
        made[page] = f"{head}{begin}{table}{end}{rest.partition(end)[2]}"
    return made


if __name__ == "__main__":
    for page, text in pages().items():
        page.write_text(text, encoding="utf-8")
    sys.stdout.write("the tables are up to date\n")
