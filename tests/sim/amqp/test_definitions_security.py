"""Users and permissions of a definitions file, and the permissions of the one who imports it."""

import asyncio
import hashlib
import itertools
import json
from base64 import b64encode

import pytest
from tests.sim.amqp.staged_definitions import StagedDefinitions, binding, exchange, outcomes, queue
from tests.sim.amqp.teams import Teams, secured_stage
from tests.sim.settings.stage import Stage

from odradek.common.slices import finish
from odradek.node.calls.call import ClientCall
from odradek.node.config import ConfigError
from odradek.node.definitions.at_start import StartDefinitions
from odradek.node.definitions.plan import ObstacleCause
from odradek.node.gateway.admin.users import set_password
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import ANY, PREFIXED, AclBindingFilter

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
    assert outcomes(root.load(file_with("second", "other"))) == ["blocking", "skipped"]
    assert outcomes(root.load(file_with("", "other"))) == ["blocking", "skipped"]
    assert outcomes(root.load(file_with("second", "other"), is_at_start=True)) == ["skipped", "skipped"]
    assert SHA_256.matches("first", root.node.authenticator.users.find("new", SHA_256))
    assert outcomes(root.load(file_with("first", "other"), is_at_start=True)) == ["unchanged", "skipped"]


def acls_of(definitions, user, vhost):
    """Return the ACLs on topics, as in "READ shop.*"."""
    found = finish(
        acls.find(definitions.node.image, AclBindingFilter(ANY, ANY, None, f"User:{user}", None, ANY, ANY))
    )
    prefix = f"amqp-{vhost}."
    return {
        f"{Operation(one.operation).name} {one.name.removeprefix(prefix)}{'*' * (one.pattern_type == PREFIXED)}"
        for one in found
        if one.name.startswith(prefix) and one.resource_type == Resource.TOPIC
    }


def test_a_narrower_permission_replaces_the_acls_of_its_three_rights_and_no_others(teams, root):
    v = teams.vhost
    root.load(
        {"queues": [queue("shop.q", vhost=v)], "permissions": [permission("ann", v), permission("bob", v)]}
    )
    teams.grant("ann", "DESCRIBE mail.*", "ALTER_CONFIGS shop.q", f"READ /amqp-{v}-other.*")
    publisher = teams.client("ann")
    assert publisher.publish("", "shop.q", b"m").result()
    narrower = {"permissions": [permission("ann", v, "^$", read=r"^shop\.")]}
    (item,) = root.load(narrower, is_dry_run=True).items
    assert item.verdict.outcome == "update" and f"WRITE on topic 'amqp-{v}.*'" in item.verdict.note
    assert outcomes(root.load(narrower)) == ["update"]
    assert outcomes(root.load(narrower)) == ["unchanged"]
    assert acls_of(root, "ann", v) == {"READ shop.*", "DESCRIBE mail.*", "ALTER_CONFIGS shop.q"}
    assert has_acls(root, "ann", f"{v}-other") and "WRITE *" in acls_of(root, "bob", v)
    publisher.publish("", "shop.q", b"refused")
    assert publisher.closed.code == 403
    assert teams.client("ann").get("shop.q").body == b"m"
    assert outcomes(root.load({"permissions": [permission("bob", v, "")]})) == ["update"]
    assert not has_acls(root, "bob", v)


@pytest.mark.parametrize(("read", "outcome"), [("^jobs$", "unchanged"), (".*", "blocking")])
def test_a_queue_that_leaves_write_stays_open_to_publishing_but_not_to_binding(teams, root, read, outcome):
    v = teams.vhost
    before = {"permissions": [permission("bob", v, "", write=r"^(amq\.default|jobs)$", read=read)]}
    root.load(before | {"queues": [queue("jobs", vhost=v)]})
    assert outcomes(root.load(before)) == ["unchanged"]
    after = {"permissions": [permission("bob", v, "", write=r"^amq\.default$", read=read)]}
    (item,) = root.load(after).items
    assert item.verdict.outcome == outcome and f"WRITE on topic 'amqp-{v}.jobs'" in item.verdict.note
    assert teams.publish("bob", "", "jobs") == "ack"


def test_the_log_names_each_deleted_acl(teams, root, caplog):
    names = [f"q{number}" for number in range(20)]
    teams.grant("many", *(f"READ {name}" for name in names))
    assert outcomes(root.load({"permissions": [permission("many", teams.vhost, "")]})) == ["update"]
    assert all(f"'amqp-{teams.vhost}.{name}'" in caplog.text for name in names)


def test_the_advice_on_an_empty_hash_leads_to_a_file_that_imports_again(root):
    def note_on(**fields):
        report = root.load({"users": [{"name": "blank", **fields}]})
        return report.items[0].verdict.note, bool(report.obstacles)

    note, blocks = note_on(password_hash="")
    assert "`odradek user set blank`, and remove the empty field" in note and not blocks
    note_on(password="set by hand")
    note, blocks = note_on(password_hash="")
    assert "remove the empty field" in note and blocks
    assert not note_on()[1]


def test_losing_the_default_exchange_ends_replies_and_the_way_to_queues(teams, root):
    v = teams.vhost
    root.load({"permissions": [permission("bob", v, "", write=r"^(amq\.default$|shop\.)")]})
    assert acls_of(root, "bob", v) == {"WRITE amq.default", "WRITE shop.*", "WRITE amq.rabbitmq.reply-to.*"}
    root.load(
        {
            "exchanges": [exchange("shop.x", vhost=v)],
            "permissions": [permission("bob", v, "", write=r"^shop\.")],
        }
    )
    assert acls_of(root, "bob", v) == {"WRITE shop.x"}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("held", "read", "outcome"),
    [
        ("READ shop_*", "^shop_", "skipped"),
        ("READ shop.*", r"^shop\..+$", "skipped"),
        ("READ q1", r"^q\d$", "skipped"),
        ("READ q*", r"^q\d$", "blocking"),
        ("READ *", "^(?!secret)", "blocking"),
        ("ALL shop.*", r"^shop\.", "blocking"),
        ("READ /*", r"^shop\.", "blocking"),
    ],
)
def test_acls_stay_if_the_pattern_allows_them_and_block_if_they_cannot_be_replaced(
    teams, root, held, read, outcome
):
    teams.grant("hand", held)
    report = root.load({"permissions": [permission("hand", teams.vhost, "", read=read)]})
    teams.revoke("hand")
    assert outcomes(report) == [outcome]
    assert ("`odradek acl delete`" in report.items[0].verdict.note) == (outcome == "blocking")


def test_an_entry_blocks_if_the_access_that_it_takes_away_would_stay(teams, root):
    v = teams.vhost
    root.load({"permissions": [permission("eve", v)]})
    teams.grant("*", "WRITE open")
    for file in (
        {
            "topic_permissions": [
                {"user": "eve", "vhost": v, "exchange": "amq.topic", "write": "^a", "read": ".*"}
            ]
        },
        {"permissions": [permission("eve", v, write="")]},
        {"permissions": [permission("root", v, write="")]},
        {"users": [{"name": "root", "password": "root", "tags": ["monitoring"]}]},
        {"users": [{"name": "eve", "password_hash": ""}]},
    ):
        assert outcomes(root.load(file)) == ["blocking"], file
        (item,) = root.load(file, is_at_start=True).items
        assert item.verdict.is_unmet and not item.is_obstacle


def test_a_user_that_exists_cannot_be_restricted_where_users_need_no_acls(teams, root, monkeypatch):
    monkeypatch.setattr(root.node.access, "is_enabled", False)
    entries = [
        permission("eve", teams.vhost, write=""),
        permission("bob", teams.vhost),
        permission("no", "/", ""),
    ]
    assert outcomes(root.load({"permissions": entries})) == ["blocking", "skipped", "skipped"]


def test_a_start_narrows_only_for_an_edit_and_never_widens(teams, root, caplog):
    v = teams.vhost

    def start(read):
        file = {
            "users": [{"name": "ann", "password_hash": "h"}],
            "permissions": [permission("ann", v, "", read=read)],
        }
        root.run(StartDefinitions("", json.dumps(file).encode()).load(root.node))
        return acls_of(root, "ann", v)

    teams.grant("ann", "READ a.*", "READ b")
    for _ in range(2):
        assert start(r"^a\.") == {"READ a.*", "READ b"}
    assert "is not loaded as a whole" in caplog.text
    assert start(r"^(a\.1|c)") == {"READ a.1*"}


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


def hashed(name, password):
    digest = hashlib.sha256(b"salt" + password.encode()).digest()
    return {"name": name, "password_hash": b64encode(b"salt" + digest).decode()}


def start_with(definitions, *users):
    definitions.run(StartDefinitions("", json.dumps({"users": users}).encode()).load(definitions.node))


def test_users_block_a_cluster_without_logins_except_for_the_usual_guest():
    with Stage() as stage:
        definitions = StagedDefinitions(stage)
        for user in {"name": "a", "password": "a"}, hashed("a", "a"), {"name": "a"}, hashed("guest", "other"):
            report = definitions.load({"users": [user], "permissions": [permission("a", "/")]})
            assert outcomes(report) == ["blocking", "skipped"], user
        assert outcomes(definitions.load({"users": [hashed("guest", "guest")]})) == ["skipped"]
        stage.create("in-use")
        with pytest.raises(ConfigError, match="would accept any password"):
            start_with(definitions, hashed("a", "a"))


def test_a_changed_hash_blocks_until_the_password_is_set(root):
    def load(password, **options):
        return outcomes(root.load({"users": [hashed("rotated", password)]}, **options))

    async def set_to(password):
        await set_password(ClientCall(root.node.call_ports, root.node.router.own, None), "rotated", password)

    assert load("first") == ["skipped"]
    root.run(set_to("first"))
    assert load("second", is_dry_run=True) == load("second") == load("second") == ["blocking"]
    with pytest.raises(ConfigError, match="odradek user set rotated"):
        start_with(root, hashed("rotated", "second"))
    root.run(set_to("second"))
    assert load("second") == ["skipped"]
    assert load("third") == load("first") == ["blocking"]
    start_with(root, hashed("rotated", "first"))  # a node whose file is older
    root.run(set_to("third"))
    start_with(root, hashed("rotated", "third"))
    assert load("second") == ["blocking"]


def test_a_changed_hash_of_a_user_in_the_settings_must_fit_its_password(root):
    found = [outcomes(root.load({"users": [hashed("bob", one)]})) for one in ("old", "wrong", "bob")]
    assert found == [["skipped"], ["blocking"], ["skipped"]]


def test_each_entry_needs_the_permissions_of_its_change_and_an_export_has_only_what_is_visible(
    stage, teams, root
):
    v = teams.vhost
    root.load({"queues": [queue("secret")], "topics": [{"name": v}]}, vhost=v)
    teams.revoke("bob")
    teams.grant("bob", "ALL own.*")
    bob = StagedDefinitions(stage, "bob")
    dead_lettering = {"x-dead-letter-exchange": "other"}
    refused = {
        "topics": [{"name": v}, {"name": f"{v}-new"}],
        "native_queues": [{"name": f"{v}-new"}],
        "policies": [{"name": "p", "vhost": v, "pattern": "^own", "definition": {"expires": 9}}],
        "exchanges": [exchange("own.x", vhost=v, arguments={"alternate-exchange": "other"})],
        "queues": [queue("secret", vhost=v), queue("own.a", dead_lettering, vhost=v)],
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
