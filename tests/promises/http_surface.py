"""Lists the HTTP routes and the metrics of a real node. A metric appears only with a sample, so the node gets work."""

import asyncio
import json
import re
from collections import defaultdict
from contextlib import closing, contextmanager
from http.client import HTTPSConnection

import pytest
from prometheus_client.parser import text_string_to_metric_families
from tests.support.processes.servers import HOST, Odradek, Server, quiet_ports
from tests.support.progress import note_progress
from tests.support.security.pki import Authority
from tests.support.security.secured import basic, login, secured
from tests.support.waiting import wait_until

from odradek.client import AccessDeniedError, TopicPartition, sync
from odradek.node.api.management.routes import ROUTES as MANAGEMENT_ROUTES

#: Those of the API come from /openapi.json. Those under /console/ may change with the console.
PAGES = ["/", "/openapi.json", "/metrics", "/metrics/node", "/metrics/cluster"]
PAGES += ["/healthz/live", "/healthz/ready", "/healthz/in-sync"]
#: These depend on the system, or on prometheus-client.
NOT_EVERYWHERE = re.compile(r"^process_|^python_|_linux_")


def routes_and_metrics(folder):
    with used_node(folder) as (page, get):
        yield from metrics(page)
        yield from ((f"route {path}", ["get"]) for path in PAGES if get(path))
        for path, methods in json.loads(get("/openapi.json"))["paths"].items():
            yield f"route {path}", methods
    yield from management_routes().items()


def management_routes():
    methods = defaultdict(list)
    for route in MANAGEMENT_ROUTES:
        methods[f"route /api/{route.path}"].append(route.method.lower())
    return methods


@contextmanager
def used_node(folder):
    """Run a node until it has every metric. Yields its `/metrics` page, and a function that gets any path."""
    ca = Authority(folder)
    http_port, grpc_port = quiet_ports(2)
    grpc = f"{HOST}:{grpc_port}"
    listeners = {"odradek.http.listener": f"{HOST}:{http_port}", "odradek.grpc.listener": grpc}

    def get(path, password=None, body=None):
        headers = {"Authorization": basic("root", password), "Content-Type": "application/json"}
        with closing(HTTPSConnection(HOST, http_port, context=ca.client_context())) as connection:
            connection.request("POST" if body else "GET", path, body, headers)
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else ""

    store = {"odradek.remote.storage.url": str(folder / "store")}
    with Server(Odradek(), folder, secured(ca) | listeners | store) as node:
        node.start()
        use(grpc, ca)
        asyncio.run(note_progress(grpc, login(ca, "root")))
        get("/subjects/jobs-value/versions", body=r'{"schema": "\"string\""}')
        get("/metrics", "a wrong password")
        # A scrape does not wait long for the numbers of queues and groups.
        late = 'state="ready"', "kafka_consumergroup_lag{", "kafka_topic_partition_current_offset{"
        page = wait_until(
            lambda: all(map((text := get("/metrics")).count, late)) and text, 30, f"metrics with {late}"
        )
        yield page, get


def use(grpc, ca):
    root = login(ca, "root")
    with sync.Admin(grpc, security=root) as admin, sync.Producer(grpc, security=root) as producer:
        admin.create_queue("jobs", ordered=True, max_length=10)
        admin.create_topic("events", configs={"remote.storage.enable": "true"})
        producer.publish("jobs", b"job")
        admin.cancel_message("jobs", producer.publish("jobs", b"discarded").message_id)
        admin.set_group_offsets("readers", {TopicPartition("jobs", 0): 0})
    with sync.Admin(grpc, security=login(ca, "alice")) as admin, pytest.raises(AccessDeniedError):
        admin.delete_topic("jobs")


def metrics(page):
    for family in text_string_to_metric_families(page):
        for sample in family.samples:
            if not NOT_EVERYWHERE.search(sample.name):
                yield f"metric {sample.name}", [f"is:{family.type}", *sample.labels]
