"""Loads on the HTTP API. Each returns the CPU seconds of the node, or of the module `json` for the same bodies."""

import gc
import json
import time
from contextlib import closing
from http.client import HTTPConnection

from tests.bench.interfaces import contents
from tests.bench.interfaces.side import expect_same
from tests.bench.stage import PATIENCE_S

_LARGEST_PUBLISH, _LARGEST_PAGE = 10_000, 1000


def _post(side, method, body):
    """Returns the node's CPU seconds, and the body of its response."""
    with closing(HTTPConnection(side.http_address, timeout=PATIENCE_S)) as http:
        began_s = side.node_cpu_s()
        http.request(
            "POST", f"/odradek.v1.RecordService/{method}", body, {"Content-Type": "application/json"}
        )
        response = http.getresponse()
        answer = response.read()
        cpu_s = side.node_cpu_s() - began_s
    assert response.status == 200, answer[:500]
    return cpu_s, answer


def _cpu_s(function, argument):
    gc.freeze()  # the collector would otherwise walk through all orders of the run
    began_s = time.thread_time()
    function(argument)
    return time.thread_time() - began_s


def publish(side, count):
    records = [{"keyText": order["customer"], "valueJson": order} for order in contents.orders(count)]
    cpu_s = 0
    topic = side.topic_with([])
    for at in range(0, count, _LARGEST_PUBLISH):
        body = contents.as_json({"topic": topic, "records": records[at : at + _LARGEST_PUBLISH]})
        cpu_s += _cpu_s(json.loads, body) if side.is_peer else _post(side, "Publish", body)[0]
    if not side.is_peer:
        expect_same(side.stored(topic), contents.records(count))
    return cpu_s


def read_records(side, count):
    cpu_s, found, token = 0, [], ""
    topic = side.topic_with(contents.records(count))
    while len(found) < count:
        request = {"topic": topic, "limit": _LARGEST_PAGE, "pageToken": token}
        node_s, body = _post(side, "ReadRecords?format=json", contents.as_json(request))
        page = json.loads(body)
        cpu_s += _cpu_s(contents.as_json, page) if side.is_peer else node_s
        assert page.get("records"), f"only {len(found)} of {count} records were read"
        found += [one["record"] for one in page["records"]]
        token = page.get("nextPageToken")
    records = [(one["keyText"].encode(), contents.as_json(one["valueJson"])) for one in found]
    expect_same(records, contents.records(count))
    return cpu_s
