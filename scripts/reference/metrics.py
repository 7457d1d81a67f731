"""Writes the tables of docs/reference/metrics.md from a scrape of a real node, with each metric's HELP text."""

import re
from pathlib import Path
from tempfile import TemporaryDirectory

from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families
from scripts.reference.markdown import DOCS, table, with_tables
from scripts.reference.settings import sentences
from tests.promises.http_surface import NOT_EVERYWHERE, used_node

#: The tables of the page. A metric goes into the first whose pattern it contains, or else into "process".
_SUBJECTS = {
    "lag": r"consumergroup|group_(lag|has)|unknown_shards",
    "progress": r"^odradek_(backup|standby|migration)_",
    "tiers": r"^odradek_tier_",
    "topics": r"^kafka_(topic|broker)|^odradek_cluster",
    "queues": r"^odradek_queue",
    "groups": r"^odradek_group",
    "schemas": r"schema_registry",
    "amqp": r"amqp",
    "aws": r"^odradek_(aws|sqs|sns)_",
    "controller": r"^kafka_controller|_up$",
    "raft": r"raft",
    "replication": r"replica|^kafka_cluster",
    "disks": r"_log_|fsync|compaction",
    "security": r"logins|tls|denials|throttle",
    "connections": r"listener|connection|request_memory",
    "traffic": r"brokertopicmetrics|requestmetrics",
}


def _subject(name: str) -> str:
    return next((subject for subject, pattern in _SUBJECTS.items() if re.search(pattern, name)), "process")


def _row(metric: Metric) -> tuple[str, ...]:
    name = metric.name if metric.type == "histogram" else metric.samples[0].name
    labels = sorted({label for sample in metric.samples for label in sample.labels} - {"le"})
    kind = "untyped" if metric.type == "unknown" else metric.type
    return (
        f"`{name}`",
        sentences(f"{metric.documentation}."),
        kind,
        ", ".join(f"`{label}`" for label in labels),
    )


def pages() -> dict[Path, str]:
    with TemporaryDirectory() as directory, used_node(Path(directory)) as (scrape, _):
        metrics = [
            one for one in text_string_to_metric_families(scrape) if not NOT_EVERYWHERE.search(one.name)
        ]
    head = ("Metric", "Meaning", "Type", "Labels")
    tables = {
        subject: table(head, sorted(_row(one) for one in metrics if _subject(one.name) == subject))
        for subject in (*_SUBJECTS, "process")
    }
    page = DOCS / "reference" / "metrics.md"
    return {page: with_tables(page, tables)}
