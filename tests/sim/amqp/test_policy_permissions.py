"""A team that owns a whole virtual host sets its policies, and nobody gains access by one."""

from itertools import count

import pytest
from tests.sim.amqp.policies import StagedPolicies, dead_letters_by_policy
from tests.sim.amqp.teams import Teams, secured_stage

from odradek.node.amqp.errors import AmqpError, ReplyCode

OWNER = ("ALL *", "ALL GROUP *")
TTL = {"message-ttl": 100}
_numbers = count()


@pytest.fixture(scope="module")
def stage():
    with secured_stage() as shared:
        yield shared


@pytest.fixture
def teams(stage):
    return Teams(stage, f"v{next(_numbers)}")


def policies_of(teams, user):
    return StagedPolicies(teams.stage, teams.vhost, user)


@pytest.mark.parametrize(
    ("acls", "lacked"),
    [
        (("ALL mail.*", "ALL GROUP mail.*"), "ALTER_CONFIGS on each topic"),
        (("ALL *",), "READ on each group"),
        (("ALTER_CONFIGS *", "READ *", "WRITE *", "READ GROUP *"), "DELETE on each topic"),
        ((*OWNER, "!READ salaries"), "READ on each topic"),
        ((*OWNER, "!WRITE bank.*"), "WRITE on each topic"),
        ((*OWNER, "!READ GROUP salaries"), "READ on each group"),
    ],
)
def test_a_change_needs_every_name_of_the_virtual_host(teams, acls, lacked):
    policies_of(teams, "root").put("p", "^mail", TTL)
    teams.grant("eve", *acls)
    of_eve = policies_of(teams, "eve")
    for change in lambda: of_eve.put("mine", "^mail", TTL), lambda: of_eve.delete("p"):
        with pytest.raises(AmqpError, match=f"User:eve needs {lacked} 'amqp-{teams.vhost}.\\*'") as refusal:
            change()
        assert refusal.value.code is ReplyCode.ACCESS_REFUSED
    assert [one.name for one in policies_of(teams, "root").call("list", teams.vhost)] == ["p"]


def test_an_owner_changes_and_sees_only_the_policies_of_its_virtual_host(teams):
    teams.grant("ann", *OWNER)
    teams.grant("bob", "ALL mail.*", "!ALL bank.*")
    StagedPolicies(teams.stage, "other").put("foreign", "", TTL)
    assert policies_of(teams, "ann").put("own", "", TTL)
    assert [one.name for one in policies_of(teams, "ann").call("list")] == ["own"]
    assert policies_of(teams, "bob").call("list") == []
    with pytest.raises(AmqpError, match="User:ann needs DESCRIBE"):
        policies_of(teams, "ann").call("get", "other", "foreign")


def test_a_publisher_cannot_name_a_queue_with_the_authors_permissions(teams):
    teams.root.declare("bank")
    policies_of(teams, "root").put("p", "^mail", TTL | {"dead-letter-exchange": ""})
    eve = teams.user("eve", "ALL mail.*")
    eve.declare("mail.wait")
    eve.declare_exchange("mail.later", "fanout")
    eve.bind("mail.wait", "mail.later")
    eve.publish("mail.later", "bank", b"forged")
    assert teams.take("bank", after_s=1) == []
    assert "User:eve lacks WRITE" in teams.waiting_dead_letters("mail.wait")[1]


@pytest.mark.parametrize("arguments", [None, {"x-dead-letter-exchange": ""}])
def test_an_author_cannot_write_a_topic_with_the_declarers_permissions(teams, arguments):
    teams.root.declare("to-kafka", teams.topic())
    teams.root.declare("jobs", arguments)
    teams.grant("ann", *OWNER)
    policies_of(teams, "ann").put("p", "^jobs", TTL | dead_letters_by_policy("to-kafka"))
    teams.root.publish("", "jobs", b"m")
    teams.stage.wait(1)
    assert teams.records() == [] and "User:ann lacks WRITE" in teams.waiting_dead_letters("jobs")[1]
    teams.grant("ann", f"WRITE /{teams.vhost}")
    teams.stage.wait(3)
    assert teams.records() == [b"m"]


@pytest.mark.ci
def test_dead_letters_need_no_permission_of_the_declarer_on_the_policys_destination(teams):
    teams.root.declare("dead")
    teams.grant("ann", *OWNER)
    policies_of(teams, "ann").put("p", "^mail", TTL | dead_letters_by_policy("dead"))
    bob = teams.user("bob", "ALL mail.*")
    bob.declare("mail.in")
    bob.publish("", "mail.in", b"m")
    assert teams.take("dead", after_s=1) == [b"m"]
