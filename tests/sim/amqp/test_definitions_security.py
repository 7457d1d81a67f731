"""Users and permissions of a definitions file, and the permissions of the one who imports it."""

import asyncio
import itertools
import json

import pytest
from tests.sim.amqp.staged_definitions import StagedDefinitions, binding, exchange, outcomes, queue
from tests.sim.amqp.teams import Teams, secured_stage
from tests.sim.settings.stage import Stage

from odradek.node.definitions.at_start import StartDefinitions
from odradek.node.definitions.plan import ObstacleCause
from odradek.node.security.authentication.scram import MECHANISMS

_numbers = itertools.count()
SHA_256 = MECHANISMS["SCRAM-SHA-256"]


@pytest.fixture(autouse=True)
def _without_threads(monkeypatch):
    async def call(function, *arguments):
        return function(*arguments)

    monkeypatch.setattr(asyncio, "to_thread", call)


@pytest.fixture(scope="module")
def stage():
    with secured_stage() as stage:
        yield stage


@pytest.fixture
def teams(stage):
    return Teams(stage, f"v{next(_numbers)}")


@pytest.fixture(scope="module")
def root(stage):
    return StagedDefinitions(stage, "root")


def permission(user, vhost, pattern=".*", **patterns):
    return {"user": user, "vhost": vhost, "configure": pattern, "write": pattern, "read": pattern, **patterns}


def has_acls(definitions, user, vhost):
    rows = definitions.node.image.acls.items()
    return any(f"User:{user}" in row for (_, _, name), row in rows if name.startswith(f"amqp-{vhost}."))


def test_a_prefix_gives_a_user_its_names_and_no_others(teams, root):
    v = teams.vhost
    file = {
        "users": [{"name": "ann", "password": "ann", "tags": "administrator"}],
        "permissions": [permission("ann", v, r"^shop\.")],
        "exchanges": [exchange("shop.events", vhost=v), exchange("shopping", vhost=v)],
    }
    assert not root.load(file).obstacles
    assert set(outcomes(root.load(file))) == {"unchanged"}
    ann = teams.client("ann")
    ann.declare("shop.bills")
    ann.bind("shop.bills", "shop.events", "#")
    assert teams.publish("ann", "shop.events") == "ack"
    assert ann.get("shop.bills").body == b"m"
    assert teams.publish("ann", "shopping") == 403
    exported = StagedDefinitions(teams.stage, "ann").export(v)
    assert [one["name"] for one in exported["queues"]] == ["shop.bills"]


def test_a_publisher_gets_its_exchanges_but_not_the_queues_with_their_prefix(teams, root):
    v = teams.vhost
    file = {
        "permissions": [permission("bob", v, "", write=r"^shop\.")],
        "exchanges": [exchange("shop.events", vhost=v)],
        "queues": [queue("shop.bills", vhost=v)],
        "bindings": [binding("shop.events", "shop.bills", "#", vhost=v)],
    }
    root.load(file)
    assert teams.publish("bob", "shop.events") == "ack"
    assert teams.publish("bob", "", "shop.bills") == 403


def test_a_password_makes_a_user_and_is_never_replaced(teams, root):
    def file_with(password, vhost):
        return {"users": [{"name": "new", "password": password}], "permissions": [permission("new", vhost)]}

    assert outcomes(root.load(file_with("first", teams.vhost))) == ["create", "create"]
    assert outcomes(root.load(file_with("first", teams.vhost))) == ["unchanged", "unchanged"]
    assert outcomes(root.load(file_with("second", "other"))) == ["skipped", "skipped"]
    assert SHA_256.matches("first", root.node.authenticator.users.find("new", SHA_256))
    assert outcomes(root.load(file_with("first", "other"), is_at_start=True)) == ["unchanged", "skipped"]


def test_a_start_brings_back_no_user_and_no_acls_that_were_removed(stage, teams, root):
    names = ["left", "locked", "later"]

    def start(count):
        file = {
            "users": [{"name": name, "password": name} for name in names[:count]],
            "permissions": [permission(name, teams.vhost) for name in names[:count]],
        }
        root.run(StartDefinitions("", json.dumps(file).encode()).load(root.node))

    start(2)
    teams.revoke("left")
    teams.revoke("locked")
    for mechanism in MECHANISMS.values():
        stage.ask("ALTER_USER_SCRAM_CREDENTIALS", deletions=[{"name": "left", "mechanism": mechanism.number}])
    start(3)
    assert [name in root.node.image.scram for name in names] == [False, True, True]
    assert [has_acls(root, name, teams.vhost) for name in names] == [False, False, True]


@pytest.mark.parametrize(
    ("user", "more", "gets_acls"),
    [
        ({"name": "hashed", "password_hash": "abc"}, {}, True),
        ({"name": "eve", "password_hash": "abc"}, {}, False),
        ({"name": "guest", "password": "guest"}, {}, False),
        ({"name": "*", "password": "a"}, {}, False),
        ({"name": "ANONYMOUS", "password": "a"}, {}, False),
        ({"name": "has-topics", "password": "a"}, {}, False),
        ({"name": "eve", "password": "eve"}, {"topic_permissions": {"write": "^a", "read": ".*"}}, False),
    ],
)
def test_whose_permissions_are_loaded_without_a_new_user(teams, root, user, more, gets_acls):
    name = user["name"]
    teams.grant("has-topics", "READ /payments")
    file = {"users": [user], "permissions": [permission(name, teams.vhost)]}
    file |= {section: [{"user": name, "vhost": teams.vhost, **fields}] for section, fields in more.items()}
    assert not root.load(file).obstacles
    assert name not in root.node.image.scram
    assert has_acls(root, name, teams.vhost) == gets_acls


def test_a_prefix_never_covers_a_topic_that_is_no_queue(stage, teams, root):
    stage.create(f"amqp-{teams.vhost}.ledger")
    assert outcomes(root.load({"permissions": [permission("bob", teams.vhost)]})) == ["skipped"]


def test_a_prefix_never_covers_a_native_queue(teams, root):
    native = {"name": f"amqp-{teams.vhost}.audit", "topic": teams.vhost, "no_dead_letters": True}
    assert not root.load({"topics": [{"name": teams.vhost}], "native_queues": [native]}).obstacles
    assert outcomes(root.load({"permissions": [permission("bob", teams.vhost)]})) == ["skipped"]


def test_a_cluster_without_logins_skips_users():
    with Stage() as stage:
        file = {"users": [{"name": "a", "password": "a"}], "permissions": [permission("a", "/")]}
        report = StagedDefinitions(stage).load(file)
        assert outcomes(report) == ["skipped", "skipped"]
        assert "no logins" in report.items[0].verdict.note


def test_each_entry_needs_the_permissions_of_its_change_and_an_export_has_only_what_is_visible(
    stage, teams, root
):
    v = teams.vhost
    root.load({"queues": [queue("secret")], "topics": [{"name": v}]}, vhost=v)
    teams.revoke("bob")
    teams.grant("bob", "ALL own.*")
    bob = StagedDefinitions(stage, "bob")
    letters = {"x-dead-letter-exchange": "other"}
    refused = {
        "topics": [{"name": v}, {"name": f"{v}-new"}],
        "native_queues": [{"name": f"{v}-new"}],
        "policies": [{"name": "p", "vhost": v, "pattern": "^own", "definition": {"expires": 9}}],
        "exchanges": [exchange("own.x", vhost=v, arguments={"alternate-exchange": "other"})],
        "queues": [queue("secret", vhost=v), queue("own.a", letters, vhost=v)],
        "bindings": [binding("amq.topic", "own.q", vhost=v)],
        "users": [{"name": "root", "password": "root"}],
        "permissions": [permission("bob", v)],
    }
    report = bob.load(refused, is_partial=True)
    assert outcomes(report) == ["blocking"] * 10
    assert [item.verdict.cause for item in report.items] == [ObstacleCause.PERMISSION] * 10
    assert outcomes(bob.load({"queues": [queue("own.q")]}, vhost=v)) == ["create"]
    root.load({"bindings": [binding("amq.topic", "own.q")]}, vhost=v)
    assert bob.export()["queues"] == []  # without its arguments, it would come back as another queue
    teams.grant("bob", "DESCRIBE_CONFIGS GROUP own.*")
    visible = {section: entries for section, entries in bob.export().items() if entries}
    assert visible.keys() == {"odradek_version", "vhosts", "queues"}
    assert [one["name"] for one in visible["queues"]] == ["own.q"]
