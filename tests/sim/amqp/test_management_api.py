"""The routes of RabbitMQ's management API. `tests/amqp/test_management_differential.py` compares them with RabbitMQ."""

import itertools
from urllib.parse import quote

import pytest
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.amqp.staged_management import WRITABLE, StagedManagementApi
from tests.sim.settings.stage import Stage

from odradek.node.api.management.routes import ROUTES

DURABLE = {"durable": True}
PREDECLARED = ["", "amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"]
_numbers = itertools.count()


@pytest.fixture(scope="module")
def stage():
    with listening(Stage(WRITABLE)) as stage:
        yield stage


@pytest.fixture(scope="module")
def api(stage):
    return StagedManagementApi(stage)


@pytest.fixture
def v():
    """An empty virtual host."""
    return f"v{next(_numbers)}"


def picked(fields, *names):
    return [fields.get(name) for name in names]


def refusal(answer):
    return answer.status, answer.json["error"]


# -- queues


def test_a_queue_has_the_numbers_of_its_messages_without_the_delayed_ones(stage, api, v):
    client = StagedClient(stage, pause_s=0.05, virtual_host=v)
    client.declare("jobs")
    client.declare_exchange("later", "x-delayed-message", arguments={"x-delayed-type": "direct"})
    client.bind("jobs", "later", "jobs")
    client.publish("later", "jobs", b"", headers={"x-delay": 3_600_000})
    for _ in range(5):
        client.publish("", "jobs", b"")
    client.consume("jobs", prefetch=2)
    stage.wait(0.5)
    numbers = "messages", "messages_ready", "messages_unacknowledged", "messages_delayed", "consumers"
    queue = api.ok(f"GET queues/{v}/jobs")
    assert picked(queue, *numbers, "state", "node") == [5, 3, 2, 1, 1, "running", "odradek@1"]
    assert picked(api.ok(f"GET queues/{v}")[0], *numbers) == picked(queue, *numbers)
    assert "messages" not in api.ok(f"GET queues/{v}?disable_stats=true")[0]
    assert api.ok(f"GET queues/{v}?disable_stats=true&enable_queue_totals=true")[0]["messages"] == 5
    overview = api.ok("GET overview")
    assert picked(overview["queue_totals"], *numbers[:4]) == [5, 3, 2, 1]
    assert overview["object_totals"]["consumers"] == 1

    assert "in use" in api.ask(f"DELETE queues/{v}/jobs?if-unused=true").json["reason"]
    assert "not empty" in api.ask(f"DELETE queues/{v}/jobs?if-empty=true").json["reason"]
    assert api.ok(f"DELETE queues/{v}/jobs/contents") == 204
    assert picked(api.ok(f"GET queues/{v}/jobs"), *numbers) == [2, 0, 2, 0, 1]
    assert api.ok(f"DELETE queues/{v}/jobs") == 204
    assert refusal(api.ask(f"DELETE queues/{v}/jobs")) == (404, "Object Not Found")
    client.close()


def test_a_queue_is_declared_by_the_rules_of_amqp(api, v):
    arguments = {"x-queue-type": "quorum", "x-delivery-limit": 3}
    assert api.ok(f"PUT queues/{v}/a", DURABLE | {"arguments": arguments}) == 201
    assert api.ok(f"PUT queues/{v}/a", DURABLE | {"arguments": arguments}) == 204
    queue = api.ok(f"GET queues/{v}/a")
    assert picked(queue, "durable", "type", "arguments", "delivery_limit") == [True, "quorum", arguments, 3]
    for name, body, status, text in [
        ("a", {}, 400, "inequivalent arg 'durable'"),
        ("b", {"arguments": {"x-message-ttl": "soon"}}, 400, "x-message-ttl"),
        ("b", {"durable": 3}, 400, "'durable' must be true or false"),
        ("b", b"{", 400, "not_json"),
        ("b", b"[" * 60_000, 400, "not_json"),
        ("b", [], 400, "must be an object"),
        ("b", b" " * 70_000, 400, "at most 65536 bytes"),
        ("b" * 256, {}, 400, "255 bytes"),
        ("%FF", {}, 400, "UTF-8"),
        ("amq.b", {}, 401, "reserved prefix"),
    ]:
        answer = api.ask(f"PUT queues/{v}/{name}", body)
        assert answer.status == status and text in answer.json["reason"], (body, answer)
    assert api.names(f"queues/{v}") == ["a"]


def test_a_path_is_split_before_it_is_decoded(api):
    name = "a/bindings 100%+é"
    path = f"queues/%2F/{quote(name, safe='')}"
    api.ok(f"PUT {path}")
    assert picked(api.ok(f"GET {path}"), "vhost", "name") == ["/", name]
    for listing in "queues/%2f", "queues/%2F/", "queues//":
        assert name in api.names(listing)
    assert "%2F" in api.ask("GET queues///a").json["reason"]
    api.ok(f"DELETE {path}")


def test_reading_changes_nothing_and_does_not_keep_a_queue_from_expiring(stage, api, v):
    api.ok(f"PUT queues/{v}/NAME", {"arguments": {"x-expires": 3000}})
    image = api.node.image
    for route in ROUTES:
        if route.method == "GET":
            assert api.ask(f"GET {route.path.replace('VHOST', v)}").status in (200, 404), route.path
    assert api.node.image.applied_index == image.applied_index
    for _ in range(5):
        api.ask(f"GET queues/{v}/NAME")
        stage.wait(1)
    assert api.names(f"queues/{v}") == []


@pytest.mark.ci
def test_a_queue_whose_leader_is_down_has_no_numbers_instead_of_zero():
    with listening(Stage(WRITABLE | {"default.replication.factor": 1}, brokers=2)) as stage:
        api = StagedManagementApi(stage)
        api.ok("PUT queues/%2F/here", DURABLE)
        StagedManagementApi(stage, stage.other).ok("PUT queues/%2F/there", DURABLE)
        controller = StagedManagementApi(stage, stage.cluster.nodes[-1])
        for asked in api, controller:
            assert [one["messages"] for one in asked.ok("GET queues")] == [0, 0]
            assert asked.ok("GET health/checks/alarms") == {"status": "ok"}
        stage.stop(stage.other)
        there = api.ok("GET queues")[1]
        assert picked(there, "name", "state", "messages") == ["there", "down", None]
        assert refusal(api.ask("GET queues/%2F/there")) == (503, "service_unavailable")
        assert refusal(api.ask("GET queues?page=1&name=there")) == (503, "service_unavailable")
        assert "queue_totals" not in api.ok("GET overview")
        assert api.ask("GET overview", user_agent="check_rabbitmq_overview").status == 503
        assert api.ok("GET queues/%2F/there?disable_stats=true")["durable"]


# -- lists


@pytest.fixture(scope="module")
def listed(api):
    """The path of a list of four queues."""
    for name, ttl_ms in {"b.Mail": 20, "a.mail": 100, "c": 3, "a" * 200: None}.items():
        api.ok(f"PUT queues/listed/{name}", {"arguments": {"x-message-ttl": ttl_ms}})
    return "queues/listed"


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("", "a. aa b. c"),
        ("&sort_reverse=true", "c b. aa a."),
        ("&sort=arguments.x-message-ttl", "aa c b. a."),
        ("&sort=arguments.x-message-ttl&sort_reverse=true&page_size=2", "a. b."),
        ("&sort=arguments", "a. b. c aa"),
        ("&name=MAIL", "a. b."),
        ("&name=^[bc]", ""),
        ("&name=^[Bc]&use_regex=true", "b. c"),
        ("&name=^(?!a).*&use_regex=true", "b. c"),
        ("&name=^(a%2B)%2Bb&use_regex=true", ""),  # with backtracking this takes 2^200 steps
    ],
)
def test_a_page_is_filtered_and_sorted(api, listed, query, names):
    page = api.ok(f"GET {listed}?page=1{query}")
    assert [one["name"][:2] for one in page["items"]] == names.split()


def test_a_page_has_the_numbers_of_all_and_only_the_columns_asked_for(api, listed):
    page = api.ok(f"GET {listed}?page=2&page_size=1&name=mail&columns=name,arguments.x-message-ttl,none")
    assert page.pop("items") == [{"name": "b.Mail", "arguments": {"x-message-ttl": 20}}]
    counts = {"total_count": 4, "filtered_count": 2, "item_count": 1}
    assert page == counts | {"page": 2, "page_count": 2, "page_size": 1}


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ("page=2", "page_out_of_range"),
        ("page=0", "invalid_pagination_parameters"),
        ("page=1&page_size=501", "invalid_pagination_parameters"),
        ("page=first", "bad_request"),
        ("page=1&name=(&use_regex=true", "bad_request"),
        ("columns=" + "a," * 201, "bad_request"),
    ],
    ids=lambda value: value[:30],
)
def test_a_wrong_parameter_is_refused(api, listed, query, error):
    assert refusal(api.ask(f"GET {listed}?{query}")) == (400, error)


# -- exchanges and bindings


def test_exchanges_include_those_that_every_virtual_host_has(api, v):
    assert api.ok(f"PUT exchanges/{v}/x", {"type": "topic", "internal": True}) == 201
    assert api.ok(f"PUT exchanges/{v}/x", {"type": "topic", "internal": True}) == 204
    assert picked(api.ok(f"GET exchanges/{v}/x"), "type", "internal") == ["topic", True]
    assert api.names(f"exchanges/{v}") == [*PREDECLARED, "x"]
    assert [one["name"] for one in api.ok("GET exchanges") if one["vhost"] == v] == [*PREDECLARED, "x"]
    assert api.ok(f"GET exchanges/{v}/amq.default")["name"] == ""
    assert refusal(api.ask(f"DELETE exchanges/{v}/amq.topic")) == (401, "not_authorised")
    api.ok(f"POST bindings/{v}/e/x/e/amq.topic", {})
    assert api.ask(f"DELETE exchanges/{v}/x?if-unused=true").status == 400
    assert api.ok(f"DELETE exchanges/{v}/x") == 204
    assert api.ask(f"GET exchanges/{v}/x").status == 404


def test_a_binding_is_found_and_deleted_at_its_location(stage, api, v):
    api.ok(f"PUT queues/{v}/q")
    between = f"bindings/{v}/e/amq.headers/q"
    bodies = [
        {},
        {"routing_key": "~"},
        {"routing_key": "a/b c%"},
        {"arguments": {"a": 1}},
        {"arguments": {"a": 2}},
    ]
    locations = [api.ask(f"POST {between}/q", body).headers["location"] for body in bodies]
    assert locations[:3] == ["q/~", "q/%257E", "q/a%252Fb%2Bc%2525"]
    for body, location in zip(bodies, locations, strict=True):
        assert api.ok(f"GET {between}/{location}").items() >= body.items()
        assert api.ok(f"DELETE {between}/{location}") == 204
        assert api.ask(f"DELETE {between}/{location}").status == 404

    client = StagedClient(stage, virtual_host=v)  # its numbers have fewer bits than those from JSON
    client.call("Queue.Bind", queue="q", exchange="amq.headers", arguments={"a": 1})
    (binding,) = api.ok(f"GET {between}/q")
    api.ok(f"DELETE {between}/q/{binding['properties_key']}")
    assert api.ok(f"GET {between}/q") == []
    assert refusal(api.ask(f"POST {between}/none", {})) == (404, "not_found")
    client.close()


def test_a_binding_is_also_deleted_by_its_routing_key(api, v):
    api.ok(f"PUT queues/{v}/q")
    between = f"bindings/{v}/e/amq.topic/q/q"
    for key in "orders.#", "*.eu", "a/b c:ä":
        api.ok(f"POST {between}", {"routing_key": key})
        assert api.ok(f"DELETE {between}/{quote(key, safe='')}") == 204
    assert api.ok(f"GET {between}") == []


def test_bindings_are_listed_by_their_ends_with_those_of_the_default_exchange(api):
    v = "a%20b"
    api.ok(f"PUT queues/{v}/q%2F")
    api.ok(f"PUT exchanges/{v}/x%2F")
    for ends in "x%2F/q/q%2F", "amq.topic/e/x%2F", "amq.topic/e/amq.fanout":
        api.ok(f"POST bindings/{v}/e/{ends}", {})

    def ends(path):
        return [
            f"{one['source']}>{one['destination']}" for one in api.ok(f"GET {path}") if one["vhost"] == "a b"
        ]

    assert (
        ends("bindings") == ends(f"bindings/{v}") == [">q/", "amq.topic>amq.fanout", "amq.topic>x/", "x/>q/"]
    )
    assert ends(f"queues/{v}/q%2F/bindings") == [">q/", "x/>q/"]
    assert ends(f"exchanges/{v}/x%2F/bindings/source") == ["x/>q/"]
    assert ends(f"exchanges/{v}/x%2F/bindings/destination") == ["amq.topic>x/"]
    assert ends(f"exchanges/{v}/amq.default/bindings/source") == [">q/"]


# -- policies


def test_a_policy_shows_in_the_queues_and_exchanges_that_it_matches(api, v):
    api.ok(f"PUT queues/{v}/q", DURABLE | {"arguments": {"x-queue-type": "quorum"}})
    api.ok(f"PUT exchanges/{v}/q")
    definition = {"delivery-limit": 5}
    assert api.ok(f"PUT policies/{v}/p", {"pattern": "^q$", "definition": definition}) == 201
    fields = "policy", "effective_policy_definition", "delivery_limit"
    assert picked(api.ok(f"GET queues/{v}/q"), *fields) == ["p", definition, 5]
    assert api.ok(f"GET exchanges/{v}/q")["policy"] == "p"

    unlimited = {"pattern": "^q$", "apply-to": "quorum_queues", "definition": {"delivery-limit": 100_000}}
    assert api.ok(f"PUT policies/{v}/p", unlimited) == 204
    assert picked(api.ok(f"GET queues/{v}/q"), *fields) == ["p", unlimited["definition"], None]
    policy = api.ok(f"GET policies/{v}/p")
    assert policy == unlimited | {"vhost": v, "name": "p", "priority": 0}
    assert api.ok(f"GET policies/{v}") == [policy]
    assert policy in api.ok("GET policies")

    assert (
        "'size'" in api.ask(f"PUT policies/{v}/p", {"pattern": "", "definition": {"size": 1}}).json["reason"]
    )
    assert api.ok(f"DELETE policies/{v}/p") == 204
    assert api.ask(f"DELETE policies/{v}/p").status == api.ask(f"GET policies/{v}/p").status == 404
    assert picked(api.ok(f"GET queues/{v}/q"), *fields) == [None, {}, None]


# -- virtual hosts and the cluster


def test_a_virtual_host_always_exists_and_its_deletion_empties_it(stage, api, v):
    assert api.ok(f"GET vhosts/{v}")["name"] == v
    assert api.ok(f"PUT vhosts/{v}", content_type=None) == 201
    assert "protected_from" in api.ask(f"PUT vhosts/{v}", {"protected_from_deletion": True}).json["reason"]
    assert api.ok(f"PUT vhosts/{v}", {"default_queue_type": "undefined"}) == 201
    for vhost in v, f"{v}.":
        api.ok(f"PUT policies/{vhost}/p", {"pattern": "", "definition": {"message-ttl": 1}})
        assert vhost in api.names("vhosts")
        api.ok(f"PUT queues/{vhost}/q")
        api.ok(f"PUT exchanges/{vhost}/x")
        for ends in "x/q/q", "x/e/amq.topic", "amq.topic/e/amq.direct":
            api.ok(f"POST bindings/{vhost}/e/{ends}", {})
    assert api.ok(f"PUT vhosts/{v}") == 204
    client = StagedClient(stage, virtual_host=v)
    client.declare("own", exclusive=True)
    assert api.ask(f"DELETE queues/{v}/own").status == 400

    assert api.ok(f"DELETE vhosts/{v}") == 204
    assert api.names(f"queues/{v}") == ["own"]
    client.close()
    stage.wait(1)
    assert v not in api.names("vhosts")
    assert api.ok(f"GET bindings/{v}") == api.ok(f"GET policies/{v}") == []
    assert len(api.ok(f"GET bindings/{v}.")) == 4


def test_an_alarm_fails_the_health_check(api, monkeypatch):
    assert api.ok("GET health/checks/alarms") == api.ok("GET aliveness-test/%2F") == {"status": "ok"}
    monkeypatch.setattr(api.node.memory, "limit_bytes", -1)
    answer = api.ask("GET health/checks/alarms")
    assert (answer.status, answer.json["status"]) == (503, "failed")
    assert api.ok("GET health/checks/is-in-service") == {"status": "ok"}


def test_other_routes_say_that_they_are_not_served(api):
    for line in (
        "GET users",
        "PUT users/a",
        "GET nodes",
        "GET connections",
        "GET channels",
        "GET shovels",
        "GET ",
    ):
        answer = api.ask(line)
        assert answer.status == 404 and "does not serve" in answer.json["reason"], line
    answer = api.ask("POST queues/%2F/q", {})
    assert (answer.status, answer.headers["allow"]) == (405, "GET, PUT, DELETE")
