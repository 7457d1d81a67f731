"""An HTTP listener from before 0.3.0 serves only metrics and health checks until `odradek.http.api` is set.

`stored/format-12.tar.xz` is `format-4` with raised feature levels: after a kill, and after a snapshot and a stop."""

import asyncio
import json

import pytest
from tests.promises.sample_data import KEEPING, unpack
from tests.support.clients.http_api import HttpApi
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.security.pki import Authority
from tests.support.security.secured import basic, secured
from tests.support.waiting import until

from odradek.node.cli import main
from odradek.node.config import load_config
from odradek.node.controller import features
from odradek.node.metadata.data_levels import DATA_VERSION
from odradek.testing import Broker

LISTENER = {"odradek.http.listener": "127.0.0.1:0"}
AS_IN_COMPOSE = {"odradek.http.listener": "0.0.0.0:0", "odradek.http.api.default": "read-write"}
AS_IN_COMPOSE["odradek.schema.registry"] = "auto-write"
CI = pytest.mark.ci


async def has_api(server, **headers):
    api = HttpApi(server, **headers)
    for path in "/metrics/node", "/healthz/live":
        assert (await api.send("GET", path)).status == 200
    answers = [await api.send("GET", "/"), await api.post("CreateTopic", {"name": f"new-{api.port}"})]
    answers.append(await api.send("GET", "/subjects"))
    if server.console_address:
        assert [one.status for one in answers] == [200, 200, 200]
        return True
    assert [one.status for one in answers] == [404, 405, 404]
    assert all(b"odradek.http.api is not set" in one.body for one in answers)
    assert "only metrics and health checks" in server.http_access
    return False


@pytest.mark.parametrize(
    ("data", "settings", "is_open"),
    [
        ("format-12/stopped", LISTENER, False),
        ("format-4/", AS_IN_COMPOSE, False),
        pytest.param("format-12/killed", LISTENER, False, marks=CI),
        pytest.param("format-1/", LISTENER, False, marks=CI),
        pytest.param("format-4/", LISTENER | {"odradek.http.required": "false"}, False, marks=CI),
        pytest.param("format-12/stopped", LISTENER | {"odradek.http.api": "auto"}, True, marks=CI),
        pytest.param("release-0.3.0/stopped", AS_IN_COMPOSE, True, marks=CI),
    ],
)
async def test_the_age_of_the_data_decides_unless_the_setting_does(data, settings, is_open, tmp_path):
    archive, folder = data.split("/")
    unpack(archive, tmp_path)
    async with Broker(settings=KEEPING | settings, data=tmp_path / folder) as broker:
        assert await has_api(broker._server) is is_open


def test_only_the_default_listener_has_the_console_in_a_cluster_of_any_age():
    assert load_config().config.is_set("odradek.http.api")
    assert not load_config(assignments=["odradek.http.listener=127.0.0.1:9644"]).config.is_set(
        "odradek.http.api"
    )


@CI
async def test_the_password_of_a_scraper_gives_only_metrics(tmp_path):
    unpack("format-3", tmp_path / "data")
    settings = KEEPING | LISTENER | secured(Authority(tmp_path), "SASL_PLAINTEXT")
    async with Broker(settings=settings, data=tmp_path / "data") as broker:
        assert not await has_api(broker._server, authorization=basic("root"))


@pytest.mark.parametrize("level", [4, pytest.param(9, marks=CI)])
async def test_the_raised_level_a_snapshot_and_an_added_broker_change_nothing(level, monkeypatch):
    monkeypatch.setattr(features, "BOOTSTRAP_LEVELS", {DATA_VERSION: level})
    settings = LONG_TIMEOUTS | LISTENER | {"odradek.coordinator.shards": 1}
    async with Cluster(BOTH, "broker", settings=settings) as cluster:
        await cluster.launch(1, {})
        metadata = cluster.nodes[1].quorum.metadata
        metadata.take_snapshot()
        await until(lambda: metadata.snapshot_index)
        await cluster.stop(1)
        for number in 1, 2:
            await cluster.launch(number, {})
            assert await has_api(cluster.servers[number]) is (level == 9)


async def test_a_node_that_does_not_know_its_cluster_asks_clients_to_try_again():
    async with Cluster("broker", "controller", settings=LISTENER) as cluster:
        cluster.launch(1, {})
        await until(lambda: cluster.servers[1].http_address)
        api = HttpApi(cluster.servers[1])
        page, call = await api.send("GET", "/"), await api.post("ListTopics")
        assert (page.status, call.status, call.json["code"]) == (503, 503, "unavailable")
        assert page.body.startswith(b"This node has not joined")
        assert (await api.send("GET", "/healthz/live")).status == 200


async def test_the_doctor_says_who_may_read_and_write(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    async with Broker(settings=AS_IN_COMPOSE | LISTENER, grpc=True) as broker:
        doctor, access = ["doctor", "-s", broker.grpc_servers], broker._server.http_access
        assert "without a login (odradek.http.api.default=read-write); the schema registry is open" in access
        await asyncio.to_thread(main, doctor)
        assert f"Node 1 has {access}." in capsys.readouterr().out
        await asyncio.to_thread(main, [*doctor, "-o", "json"])
        assert json.loads(capsys.readouterr().out)["http"] == [{"node_id": 1, "access": access}]
