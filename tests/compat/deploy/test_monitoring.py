"""The files of deploy/monitoring in a real Prometheus, with three nodes under load."""

import asyncio
import json
import re
import subprocess
import sys
import threading
from contextlib import contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode

import pytest
import yaml
from confluent_kafka import Consumer, Producer
from tests.support.clients.toolchains import needed, run
from tests.support.places import ROOT
from tests.support.processes.clusters import OdradekFromFile
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.processes.tls_cluster import TlsCluster
from tests.support.progress import note_progress
from tests.support.waiting import wait_until

from odradek.client.sync import Admin

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

FOLDER = ROOT / "deploy" / "monitoring"
DASHBOARD = json.loads((FOLDER / "grafana" / "odradek.json").read_text())
RULES = [
    rule
    for group in yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"]
    for rule in group["rules"]
]
SELECTOR = re.compile(r"\b(?:kafka|odradek|process)_\w+(?:{[^}]*})?")


def test_the_rules_pass_their_tests():
    promtool = needed("promtool", "it tests the alert rules")
    run([promtool, "check", "config", "--lint-fatal", "prometheus.yaml"], cwd=FOLDER)
    assert "SUCCESS" in run([promtool, "test", "rules", "alerts.test.yaml"], cwd=FOLDER)


@contextmanager
def prometheus(folder, ports):
    """Run Prometheus with the committed configuration, but for these ports and every second. Yields its API."""
    config = yaml.safe_load((FOLDER / "prometheus.yaml").read_text())
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["rule_files"] = [str(FOLDER / name) for name in config["rule_files"]]
    for job in config["scrape_configs"]:
        (static,) = job["static_configs"]
        static["targets"] = [f"{HOST}:{port}" for port in ports[: len(static["targets"])]]
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
    (port,) = quiet_ports(1)

    def ask(path, **parameters):
        connection = HTTPConnection(HOST, port, timeout=30)
        try:
            connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
            response = connection.getresponse()
            if response.status == 503:
                raise ConnectionError("Prometheus is starting")
            answer = json.load(response)
        finally:
            connection.close()
        assert answer["status"] == "success", (parameters, answer)
        return answer["data"]

    def has_started():
        with suppress(ConnectionError):
            return ask("targets")["activeTargets"] or None

    command = [needed("prometheus", "it runs the queries"), "--config.file=prometheus.yaml"]
    command += ["--storage.tsdb.path=tsdb", f"--web.listen-address={HOST}:{port}"]
    with (
        (folder / "prometheus.log").open("w") as log,
        subprocess.Popen(command, cwd=folder, stderr=log) as process,
    ):
        try:
            wait_until(has_started, 60, (folder / "prometheus.log").read_text)
            yield ask
        finally:
            process.kill()


@contextmanager
def load(bootstrap):
    """Write to a topic and a queue, and read the topic in a group."""
    stop = threading.Event()

    def work():
        settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        producer = Producer(settings)
        consumer = Consumer(settings | {"group.id": "billing", "auto.commit.interval.ms": 200})
        consumer.subscribe(["orders"])
        while not stop.wait(0.02):
            producer.produce("orders", b"order")
            producer.produce("mails", b"mail")
            producer.poll(0)
            consumer.consume(100, 0)
        producer.purge()
        consumer.close()

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def queries(ask):
    """The queries of the panels with All in each variable, and the series that the rules read."""
    values = {"__rate_interval": "10s"}

    def filled(text):
        return re.sub(r"\$(\w+)", lambda match: values[match[1]], text)

    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", filled(variable["query"])).groups()
            options = ask(f"label/{label}/values", **{"match[]": selector})
            values[variable["name"]] = variable.get("allValue") or "|".join(options)
            yield selector
    yield from (filled(one["expr"]) for panel in DASHBOARD["panels"] for one in panel.get("targets", ()))
    yield from (selector for rule in RULES for selector in SELECTOR.findall(rule["expr"]))


def doctor_alerts(address):
    command = [Path(sys.executable).parent / "odradek", "doctor", "--watch", "0", "-o", "json", "-s", address]
    found = json.loads(subprocess.run(command, capture_output=True, timeout=90, check=False).stdout)
    return {one["alert"] for one in found["findings"]} - {None}


def test_every_query_has_data_and_doctor_agrees_with_the_alerts(tmp_path):
    protocols = ",".join(f"{name}:PLAINTEXT" for name in ("PLAINTEXT", "CONTROLLER", "GRPC", "HTTP"))
    settings = {
        "listener.security.protocol.map": f"{protocols},SSL:SSL",
        "odradek.remote.storage.url": str(tmp_path / "store"),
    }
    cluster = TlsCluster(OdradekFromFile(), tmp_path, 3, settings)
    http, grpc = quiet_ports(3), quiet_ports(3)
    for server, http_port, grpc_port in zip(cluster.nodes.values(), http, grpc, strict=True):
        with (server.folder / "server.properties").open("a") as file:
            file.write(
                f"odradek.http.listener={HOST}:{http_port}\nodradek.grpc.listener={HOST}:{grpc_port}\n"
            )
    door = f"{HOST}:{grpc[0]}"
    with cluster, prometheus(tmp_path, http) as ask:
        cluster.start()
        cluster.create_topic("orders", 6)
        cluster.create_topic("single", 3, replication=1)
        cluster.create_topic("orders.dlq", 1)
        cluster.create_topic("events", 1, configs={"remote.storage.enable": "true"})
        cluster.create_topic("strict", 1, configs={"min.insync.replicas": "3"})
        with Admin(door) as admin:
            admin.create_queue("mails", replication_factor=3, ordered=True, max_length=1_000_000)
        asyncio.run(note_progress(door))
        of_ended_commands = {"OdradekStandbyStopped", "OdradekMigrationStopped"}

        def values(query):
            return [one["value"][1] for one in ask("query", query=query)["result"]]

        def empty():
            return [query for query in queries(ask) if not set(values(query)) - {"NaN"}]

        def await_agreement(expected):
            def both():
                return {one["labels"]["alertname"] for one in ask("alerts")["alerts"]}, doctor_alerts(door)

            def agree():
                alerts, findings = both()
                return alerts == findings and alerts - of_the_machine == expected | of_ended_commands

            wait_until(agree, 60, lambda: f"{expected}: {both()}")

        of_the_machine = {"OdradekDiskSpaceLow"}
        with load(cluster.bootstrap):
            wait_until(lambda: not empty(), 90, lambda: "data for\n" + "\n".join(empty()))
            assert {rule["health"] for group in ask("rules")["groups"] for rule in group["rules"]} == {"ok"}
            await_agreement(set())
            cluster.kill(3)
            names = "BrokerDown VoterDown PartitionsOffline PartitionsUnderMinIsr PartitionsUnderReplicated"
            await_agreement({f"Odradek{name}" for name in names.split()})
