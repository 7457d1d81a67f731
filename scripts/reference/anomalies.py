"""Generates the list of the anomalies that the fault tests report."""

from pathlib import Path

from scripts.reference.markdown import DOCS, table, title

from odradek.jepsen.report.meanings import MEANINGS

_INTRODUCTION = """\
The [fault tests](../../jepsen-lite/README.md) report their findings under these names. Most anomalies make the test
fail, but [some are allowed](../../jepsen-lite/README.md#allowed-anomalies). `realtime-lag`, `consume-counts` and
`amqp-duplicate` are only measurements, and `gave-up` makes the test inconclusive.

A *fault* is a failure that the test causes on purpose, such as a killed node or a cut network link.
A partition's *log start offset* is the offset of its oldest record. Its *high watermark* is the offset up to which
consumers may read. [Concepts](../start/concepts.md) explains the other terms.

A *poll* is one call with which a consumer fetches records. An *operation* is one step of a test client: a send, a poll
or a whole transaction. A *transactional id* is the name under which a producer runs its transactions.

Names that start with `share-` concern [queues](../use/queues.md), whose workers *accept* a record when it is done or
*reject* it as impossible to process. Names that start with `amqp-` concern [RabbitMQ clients](../use/amqp.md).

"""


def pages() -> dict[Path, str]:
    rows = [(f"`{kind}`", MEANINGS[kind]) for kind in sorted(MEANINGS, key=str.lower)]
    head = title("Anomalies of the fault tests", "jepsen-lite/odradek/jepsen/report/meanings.py")
    return {DOCS / "reference/anomalies.md": head + _INTRODUCTION + table(("Anomaly", "Meaning"), rows)}
