import json
from contextlib import suppress

from odradek.client.sync import Producer


def test_an_export_has_only_committed_records_and_tells_where_it_ends_early(odradek, server):
    def exported(*flags):
        done = odradek("consume", "exported", "-e", "-f", "json", *flags)
        return [json.loads(line)["value"] for line in done.out.splitlines()], done.err

    odradek("topic", "create", "exported", "-p", "1")
    with Producer(server, transactional_id="exporter") as producer:
        with suppress(InterruptedError), producer.transaction():
            producer.publish("exported", b"aborted")
            raise InterruptedError
        with producer.transaction():
            producer.publish("exported", b"committed")
        with producer.transaction():
            producer.publish("exported", b"open")
            values, warning = exported()
            assert values == ["committed"] and "exported/0 at offset 4 of 5" in warning
            assert exported("--uncommitted") == (["aborted", "committed", "open"], "")
