"""A virtual host's description, tags and default queue type."""

import itertools
import json

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.staged_definitions import StagedDefinitions, outcomes, queue
from tests.sim.amqp.staged_management import WRITABLE, StagedManagementApi
from tests.sim.settings.stage import Stage

QUORUM = {"default_queue_type": "quorum"}
SHOP = {"description": "The shop", "tags": ["eu", "live"], **QUORUM}
SETTING = "odradek.amqp.default.queue.type"
_numbers = itertools.count()


@pytest.fixture(scope="module")
def stage():
    with listening(Stage(WRITABLE)) as stage:
        yield stage


@pytest.fixture(scope="module")
def api(stage):
    return StagedManagementApi(stage)


@pytest.fixture(scope="module")
def definitions(stage):
    return StagedDefinitions(stage)


@pytest.fixture
def v():
    """An empty virtual host."""
    return f"v{next(_numbers)}"


def quorum_queues(api, vhost):
    found = api.ok(f"GET queues/{vhost}?disable_stats=true")
    assert all(one["arguments"]["x-queue-type"] == one["type"] for one in found)
    return [one["name"] for one in found if one["type"] == "quorum"]


def test_an_untyped_queue_gets_the_dead_letter_exchange_of_a_policy_for_quorum_queues(stage, api, v):
    api.ok(f"PUT vhosts/{v}", QUORUM)
    dead_lettering = {"dead-letter-exchange": "amq.fanout"}
    api.ok(
        f"PUT policies/{v}/p",
        {"pattern": "^jobs$", "apply-to": "quorum_queues", "definition": dead_lettering},
    )
    client = StagedClient(stage, pause_s=0.2, virtual_host=v)
    client.declare("jobs")
    client.declare("dead")
    client.bind("dead", "amq.fanout")
    client.publish("", "jobs", b"bad")
    client.reject(client.get("jobs"))
    assert client.get("dead").body == b"bad"


def test_only_new_and_lasting_queues_get_the_default_and_they_keep_it(stage, api, v):
    stage.create(v)
    client = StagedClient(stage, pause_s=0.01, virtual_host=v)
    client.declare("earlier")
    api.ok(f"PUT vhosts/{v}", {"defaultqueuetype": "quorum"})
    client.declare("earlier")
    client.declare("earlier", {"x-queue-type": "classic"})
    client.declare("untyped")
    client.declare("untyped")
    client.declare("untyped", {"x-queue-type": "quorum"})
    client.declare("typed", {"x-queue-type": "classic"})
    client.declare("transient", durable=False)
    client.declare("temporary", durable=True, auto_delete=True)
    client.declare("own", durable=True, exclusive=True)
    client.declare("alias", {"x-odradek-topic": v})
    assert quorum_queues(api, v) == ["untyped"]

    api.ok(f"PUT vhosts/{v}", {"default_queue_type": "classic"})
    client.declare("untyped", {"x-queue-type": "quorum"})
    client.declare("later")
    assert quorum_queues(api, v) == ["untyped"]
    with pytest.raises(Closed, match="inequivalent arg 'x-queue-type'"):
        client.declare("untyped")


def test_the_default_of_a_virtual_host_wins_over_that_of_the_cluster(stage, api, v):
    api.ok(f"PUT vhosts/{v}", {"default_queue_type": "classic"})
    stage.configure("BROKER", "", {SETTING: "quorum"})
    api.ok(f"PUT queues/{v}/first", {"durable": True})
    api.ok(f"PUT vhosts/{v}")
    api.ok(f"PUT queues/{v}/second", {"durable": True})
    assert api.ok("GET overview")["default_queue_type"] == "quorum"
    stage.configure("BROKER", "", {SETTING: None})
    assert quorum_queues(api, v) == ["second"]


def test_the_metadata_is_shown_as_it_was_put_until_the_deletion(api, v):
    assert api.ok(f"PUT vhosts/{v}", SHOP | {"tags": "eu, live"}) == 201
    assert api.ok(f"PUT vhosts/{v}", SHOP) == 204
    for field, value in [
        ("default_queue_type", "stream"),
        ("default_queue_type", "quorom"),
        ("description", 5),
        ("description", "x" * 3000),
        ("description", "\udc80"),
        ("tags", {}),
    ]:
        answer = api.ask(f"PUT vhosts/{v}", {field: value})
        assert answer.status == 400
        assert field in answer.json["reason"]
    assert {"name": v, **SHOP, "metadata": SHOP, "tracing": False} in api.ok("GET vhosts")
    api.ok(f"DELETE vhosts/{v}")
    assert v not in api.names("vhosts")


def test_an_import_reads_both_places_and_keeps_what_an_entry_leaves_out(api, definitions, v):
    file = {
        "vhosts": [{"name": v, **QUORUM}],
        "queues": [queue("q", vhost=v), queue("c", vhost=v, type="classic")],
    }
    assert outcomes(definitions.load(file, is_dry_run=True)) == ["create"] * 3
    assert v not in api.names("vhosts")
    definitions.load(file)
    assert quorum_queues(api, v) == ["q"]
    assert outcomes(definitions.load({"vhosts": [{"name": v, "metadata": SHOP}]})) == ["update"]
    assert outcomes(definitions.load({"vhosts": [{"name": v}]})) == ["unchanged"]
    assert {"name": v, "metadata": SHOP} in definitions.export()["vhosts"]
    assert outcomes(definitions.load({"vhosts": [{"name": v, "default_queue_type": "stream"}]})) == [
        "blocking"
    ]


def test_a_copy_of_a_virtual_host_has_its_default_and_the_types_of_its_queues(api, definitions, v):
    api.ok(f"PUT queues/{v}/earlier", {"durable": True})
    api.ok(f"PUT vhosts/{v}", SHOP)
    definitions.load(definitions.export(v), vhost=f"{v}-copy")
    api.ok(f"PUT queues/{v}-copy/later", {"durable": True})
    assert quorum_queues(api, f"{v}-copy") == ["later"]

    vhosts = [{"name": "/", "description": "Another"}, {"name": "old", "metadata": SHOP}]
    definitions.load({"vhosts": vhosts, "queues": [queue("q", vhost="old")]}, vhost=f"{v}-moved")
    assert quorum_queues(api, f"{v}-moved") == ["q"]
    assert not {"/", "old"} & set(api.node.image.amqp_vhosts)


def test_a_start_loads_each_edit_of_an_entry_once(tmp_path):
    path = tmp_path / "definitions.json"
    path.write_text(json.dumps({"vhosts": [{"name": "shop", "metadata": SHOP}]}))
    with listening(Stage(WRITABLE | {"odradek.definitions": path})) as stage:
        assert StagedManagementApi(stage).ok("GET vhosts/shop")["metadata"] == SHOP
        edited = SHOP | {"description": "Edited"}
        path.write_text(json.dumps({"vhosts": [{"name": "shop", "metadata": edited}]}))
        stage.restart()
        api = StagedManagementApi(stage)
        assert api.ok("GET vhosts/shop")["metadata"] == edited
        api.ok("PUT vhosts/shop")
        file = {"vhosts": [{"name": "shop", "metadata": edited}], "queues": [queue("q", vhost="shop")]}
        path.write_text(json.dumps(file))
        stage.restart()
        api = StagedManagementApi(stage)
        assert api.ok("GET vhosts/shop")["default_queue_type"] == "classic"
        assert quorum_queues(api, "shop") == ["q"]
