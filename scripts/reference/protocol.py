"""Writes the tables of Kafka's APIs in docs/reference/protocol.md."""

from pathlib import Path

from scripts.reference.markdown import DOCS, table, with_tables

from odradek.node.api.kafka.table import TABLE
from odradek.proto.kafka.api import APIS, ApiKey, request_class, versions

_API_COLUMNS = 2
_WHY_NOT_SERVED = {
    "Kafka uses these APIs internally to store share groups. Odradek uses coordinator shards.": range(83, 88),
    "Clients use this API only with a Java broker plug-in, which Odradek cannot load.": (93,),
    "Only Kafka's controllers use these APIs. Odradek's have their own protocol.": (52, 53, 54, 59, 70),
    "Odradek serves these APIs only between the nodes of a cluster.": (56, 58, 62, 63, 67, 73, 82),
}
"""The keys of Kafka that clients cannot use, by reason."""


def api_table() -> str:
    """Key, name and versions, two APIs a row."""
    cells: list[tuple[str, str, str]] = []
    for api in sorted(TABLE):
        if not api.is_inter_broker and api.key < ApiKey.OPEN_RAFT_STREAM:  # higher keys are Odradek's own
            name = request_class(api.key).__name__.removesuffix("Request")
            low, high = api.min_version, api.max_version
            cells.append((str(api.key.value), name, str(high) if low == high else f"{low}-{high}"))
    height = -(-len(cells) // _API_COLUMNS)
    cells += [("", "", "")] * (height * _API_COLUMNS - len(cells))
    rows = [[text for cell in cells[row::height] for text in cell] for row in range(height)]
    return table(["Key", "API", "Versions"] * _API_COLUMNS, rows)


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
    return table(("Key, API and versions", "Why"), rows)


def pages() -> dict[Path, str]:
    page = DOCS / "reference" / "protocol.md"
    return {page: with_tables(page, {"api-table": api_table(), "unserved-table": unserved_table()})}
