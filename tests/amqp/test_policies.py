"""Policies through the command, the Python client and backups, on real nodes."""

import json
import shlex

import pytest
from tests.support.clients.amqp_admin import channel_of, declare, get, publish
from tests.support.processes.hosts import queue_broker
from tests.support.waiting import wait_until

from odradek.client import AccessDeniedError
from odradek.client.cli import exits
from odradek.client.connection import admin_calls
from odradek.client.descriptions import Acl
from odradek.client.policies import AmqpPolicy
from odradek.node.cli import main
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

DEAD_LETTERS = {"dead-letter-exchange": "", "dead-letter-routing-key": "failed"}


@pytest.fixture
def broker(tmp_path):
    settings = {
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "allow.everyone.if.no.acl.found": "true",
        "odradek.audit.log": str(tmp_path / "audit.log"),
    }
    with queue_broker(grpc=True, settings=settings) as broker:
        yield broker


@pytest.fixture
def target():
    with queue_broker(grpc=True) as broker:
        yield broker


@pytest.fixture
def odradek(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))

    def run(broker, line, code=exits.OK):
        ended = main([*shlex.split(line), "-s", broker.grpc_servers])
        said = "".join(capsys.readouterr())
        assert ended == code, said
        return said

    return run


@pytest.fixture
def saved(broker, odradek, tmp_path):
    """The folder of a backup in which a policy sends the dead letters of `jobs.mail` to `failed`."""
    with channel_of(broker) as client, broker.admin() as admin:
        declare(client, "jobs.mail")
        declare(client, "failed")
        publish(client, "", "jobs.mail", b"job")
        admin.set_policy(AmqpPolicy("letters", "^jobs", DEAD_LETTERS, priority=3))
    odradek(broker, f"backup create {tmp_path / 'saved'}")
    return tmp_path / "saved"


def dead_letter_of_a_rejection(client, queue):
    delivery = get(client, queue, no_ack=False)
    client.send(1, "Basic.Reject", delivery_tag=delivery["delivery_tag"], requeue=False)
    return wait_until(lambda: get(client, "failed")).body


def test_the_command_sets_lists_and_deletes_policies(broker, odradek, monkeypatch):
    monkeypatch.setattr(admin_calls, "PAGE_SIZE", 1)
    said = odradek(broker, """queue policy set ha '.*' '{"ha-mode": "all"}' --vhost shop --priority -1""")
    assert "ha: set" in said and "'ha-mode' has no effect" in said
    odradek(broker, f"queue policy set letters '^jobs' '{json.dumps(DEAD_LETTERS)}' --apply-to queues")
    listed = json.loads(odradek(broker, "queue policy list -o json"))
    assert [AmqpPolicy(**one) for one in listed] == [
        AmqpPolicy("letters", "^jobs", DEAD_LETTERS, "queues"),
        AmqpPolicy("ha", ".*", {"ha-mode": "all"}, priority=-1, virtual_host="shop"),
    ]
    assert len(odradek(broker, "queue policy list --vhost shop").splitlines()) == 2
    with channel_of(broker) as client:
        declare(client, "jobs")
        declare(client, "failed")
        publish(client, "", "jobs", b"job")
        assert dead_letter_of_a_rejection(client, "jobs") == b"job"
    assert "letters: deleted" in odradek(broker, "queue policy delete letters")
    assert "no policy 'ha' in vhost '/'" in odradek(broker, "queue policy delete ha", exits.NOT_FOUND)
    assert "keys ['max-age']" in odradek(
        broker, """queue policy set p '.*' '{"max-age": "1D"}'""", exits.FAILED
    )


def test_the_command_needs_a_pattern_and_replaces_only_when_told(broker, odradek):
    def set_policy(pattern, options="", code=exits.OK):
        return odradek(broker, f"""queue policy set ttl '{pattern}' '{{"message-ttl": 9}}' {options}""", code)

    assert "write '.*'" in set_policy("", code=exits.FAILED)
    for _ in range(2):
        set_policy("^first")
    assert "--replace" in set_policy("^second", code=exits.FAILED)
    assert "^first" in odradek(broker, "queue policy list")
    set_policy("^second", "--replace")
    assert "^second" in odradek(broker, "queue policy list")


@pytest.mark.ci
def test_another_teams_acl_ends_the_default_permission_and_both_outcomes_are_audited(broker, tmp_path):
    policy = AmqpPolicy("p", "^mine", {"expires": 1000})
    with broker.admin() as admin:
        admin.set_policy(policy)
        admin.create_acls([Acl("User:bank", "read", "topic", "amqp.salaries")])
        with pytest.raises(AccessDeniedError, match=r"needs ALTER_CONFIGS on each topic 'amqp\.\*'"):
            admin.delete_policy("p")

    def audited():
        lines = map(json.loads, (tmp_path / "audit.log").read_text().splitlines())
        return [line for line in lines if line["api"].startswith("policy.")]

    wait_until(lambda: len(audited()) == 2)
    change, denial = audited()
    assert (change["api"], change["request"]["definition"]) == ("policy.set", policy.definition)
    assert (denial["api"], denial["resource_name"]) == ("policy.delete", "amqp.salaries")


@pytest.mark.ci
def test_a_restore_brings_policies_back(broker, saved, target, odradek):
    assert "1 policy" in odradek(target, f"backup restore {saved}")
    with channel_of(target) as client, target.admin() as admin:
        assert admin.list_policies() == [AmqpPolicy("letters", "^jobs", DEAD_LETTERS, priority=3)]
        assert dead_letter_of_a_rejection(client, "jobs.mail") == b"job"


@pytest.mark.ci
def test_a_chosen_queue_keeps_its_policy_and_no_other_queue_gets_it(saved, target, odradek):
    with channel_of(target) as client, target.admin() as admin:
        declare(client, "failed")
        said = odradek(target, f"backup restore {saved} --topic amqp.jobs.mail")
        assert "gets its policy letters as restored.amqp.jobs.mail" in said
        own = AmqpPolicy("restored.amqp.jobs.mail", r"^jobs\.mail$", DEAD_LETTERS, "queues", priority=3)
        assert admin.list_policies() == [own]
        assert dead_letter_of_a_rejection(client, "jobs.mail") == b"job"
