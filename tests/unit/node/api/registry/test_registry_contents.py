"""What versions keep of each other, and how the console's list and the metrics count them."""

from urllib.request import urlopen

import pytest
from tests.support.clients.schema_registry import Rest, record

from odradek.testing import BrokerThread

pytestmark = pytest.mark.ci


@pytest.fixture
def rest():
    with BrokerThread() as broker:
        yield Rest(broker.schema_registry_url)


def test_a_new_version_inherits_metadata_unless_it_has_its_own(rest):
    ann = {"owner": "ann"}
    steps = [
        ({"metadata": {"properties": ann}}, ann),
        ({}, ann),
        ({"metadata": {"properties": {"tier": "1"}}}, {"tier": "1"}),
        ({"metadata": {}}, None),
        ({"metadata": {"properties": ann}, "version": 5}, ann | {"confluent:version": "5"}),
        ({}, ann | {"confluent:version": "6"}),
    ]
    for number, (sent, properties) in enumerate(steps, 1):
        assert rest.add("s", record(f"f{number}") | sent) == number
        assert rest(f"GET /schemas/ids/{number}").get("metadata", {}).get("properties") == properties
    for number, (sent, _) in enumerate(steps, 1):
        assert rest.add("s", record(f"f{number}") | sent) == number
        assert rest("POST /subjects/s", record(f"f{number}"))["id"] == number


def test_settings_go_only_with_the_permanent_deletion_of_the_last_version(rest):
    rest.add("s", record())
    rest.add("s", record("a"))
    rest("PUT /config/s", {"compatibility": "FULL"})
    rest("PUT /mode/s", {"mode": "READWRITE"})
    for path in "s", "s/versions/1?permanent=true":
        rest(f"DELETE /subjects/{path}")
        assert rest("GET /config/s") == {"compatibilityLevel": "FULL"}
        assert rest("GET /mode/s") == {"mode": "READWRITE"}
    rest("DELETE /subjects/s/versions/2?permanent=true")
    assert (rest("GET /config/s"), rest("GET /mode/s")) == (40408, 40409)


def test_the_list_and_the_metrics_count_live_subjects(rest):
    for subject in "b-Key", "a-key", "c-value", "gone-key":
        rest.add(subject, record())
    rest("DELETE /subjects/gone-key")
    assert rest.add("a-key", record(a="int")) == 409
    assert rest("GET /subjects/a-key/nothing") == 404
    row = {"subject": "b-Key", "version": 1, "id": 1, "schemaType": "AVRO"}
    assert rest("GET /schemas/summaries?search=KEY&offset=1&limit=1") == {"total": 2, "subjects": [row]}
    with urlopen(f"http://{rest.address}/metrics") as response:
        lines = response.read().decode().splitlines()
    assert {
        'requests_total{route="POST /subjects/SUBJECT/versions",status="200"} 4',
        'requests_total{route="unknown",status="404"} 1',
        'refused_registrations_total{reason="incompatible"} 1',
        "subjects 3",
        "schemas 1",
        f"used_bytes {len(record()['schema'])}",
    } <= {line.removeprefix("odradek_schema_registry_") for line in lines}
