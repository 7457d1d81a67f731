"""The exchanges of a cluster with ACLs and routes of release 0.4.0 route nothing until its operator says so.

`tests/promises/test_amqp_permissions` has the same with the release's own data."""

from contextlib import contextmanager

import pytest
from tests.sim.amqp.teams import RULE, Teams, is_guard_reported, secured_stage

from odradek.node.metadata import amqp_guard
from odradek.node.metadata.image import ResourceType
from odradek.node.security.authorization.access import Access
from odradek.node.security.authorization.authorizer import WriteGrants

DEAD_LETTERING = {"x-message-ttl": 100, "x-dead-letter-exchange": ""}


def _no_grants(*_):
    yield
    return WriteGrants([], [])


@contextmanager
def upgraded_stage(prepare):
    """Run `prepare(teams)` in a cluster that has no note of the check, as in release 0.6.0, and then restart it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(amqp_guard, "_CHECKED", "another note")
        patch.setattr(Access, "write_grants", _no_grants)
        with secured_stage() as stage:
            prepare(Teams(stage, "shop"))
            patch.undo()
            stage.restart()
            yield stage


def add_route(root, kind):
    if kind == "binding":
        root.declare("old")
        root.bind("old", "amq.direct")
    elif kind == "alternate exchange":
        root.declare_exchange("old", "fanout", arguments={"alternate-exchange": "amq.direct"})
    elif kind == "dead-letter exchange":
        root.declare("old", DEAD_LETTERING)


def is_guarded(stage):
    """Whether a publisher with Write on an exchange is refused. `doctor` must say the same."""
    teams = Teams(stage, "shop")
    teams.grant("bob", "WRITE amq.fanout")
    teams.root.declare("new")
    teams.root.bind("new", "amq.fanout")
    outcome = teams.publish("bob", "amq.fanout")
    assert outcome == (403 if is_guard_reported(stage) else "ack")
    return outcome == 403


@pytest.mark.parametrize(
    ("has_acls", "route", "expected"),
    [
        (True, "binding", True),
        pytest.param(True, "alternate exchange", True, marks=pytest.mark.ci),
        pytest.param(True, "dead-letter exchange", True, marks=pytest.mark.ci),
        (True, "none", False),
        (False, "binding", False),
    ],
)
def test_only_a_cluster_that_had_both_acls_and_routes_is_guarded(has_acls, route, expected):
    def prepare(teams):
        if has_acls:
            teams.grant("ann", "ALL *")
        add_route(teams.root, route)

    with upgraded_stage(prepare) as stage:
        assert is_guarded(stage) == expected
        stage.restart()
        assert is_guarded(stage) == expected


@pytest.mark.ci
def test_the_guard_holds_under_a_controller_that_does_not_check(monkeypatch):
    monkeypatch.setattr("odradek.node.controller.controller.Controller._watch_amqp_guard", lambda _: None)
    with upgraded_stage(lambda teams: teams.grant("ann", "ALL *")) as stage:
        assert is_guarded(stage)


@pytest.mark.ci
def test_only_the_value_exchange_ends_the_guard():
    def remove_all_settings():
        resource = {"resource_type": ResourceType.BROKER, "resource_name": "", "configs": []}
        return stage.ask("ALTER_CONFIGS", resources=[resource]).responses[0].error_message

    with secured_stage() as stage:
        stage.configure("BROKER", "", {RULE: "queue"})
        assert f"{RULE}=exchange" in remove_all_settings()
        assert is_guarded(stage)
        stage.configure("BROKER", "", {RULE: "exchange"})
        assert not remove_all_settings()
        stage.restart()
        assert not is_guarded(stage)


@pytest.mark.ci
def test_dead_letters_wait_and_then_have_what_their_declarer_may_write_when_the_guard_ends():
    def prepare(teams):
        teams.user("ann", "ALL wait", "WRITE revoked").declare("wait", DEAD_LETTERING)
        teams.root.bind("wait", "amq.fanout")

    with upgraded_stage(prepare) as stage:
        teams = Teams(stage, "shop")
        teams.revoke("ann")
        teams.grant("ann", "WRITE jobs")
        teams.root.declare("jobs")
        teams.root.declare("revoked")
        teams.root.declare("early", DEAD_LETTERING | {"x-dead-letter-routing-key": "jobs"})
        assert teams.publish("root", "", "early", b"early") == "ack"
        assert teams.take("jobs", after_s=3) == []
        assert teams.waiting_dead_letters("early") == (1, amqp_guard.REFUSAL)

        stage.configure("BROKER", "", {RULE: "exchange"})
        assert teams.take("jobs", after_s=5) == [b"early"]
        teams.revoke("ann")
        for name in "revoked", "jobs":
            assert teams.publish("root", "amq.fanout", name) == "ack"
        assert teams.take("jobs", after_s=3) == [b"m"]
        assert teams.take("revoked") == []
