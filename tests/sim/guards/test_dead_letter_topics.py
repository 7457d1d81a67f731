"""Who may choose the dead-letter topic of a queue."""

from dataclasses import replace

import pytest
from tests.sim.health import checks
from tests.sim.health.checks import CheckedStage
from tests.support.security.kafka_permissions import AUTHORIZER, acl

from odradek.client import errors
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.proto.queue_configs import DEAD_LETTER_TOPIC

GROUP = ConfigResource.group("eve")
REFUSED = "would write its dead letters to topic 'dlq."


@pytest.fixture
def stage():
    with CheckedStage(AUTHORIZER | {"super.users": "User:ANONYMOUS"}) as stage:
        stage.admin("create_queue", "billing")
        stage.admin("create_queue", "eve")
        grant(stage, "ALL GROUP eve", "ALL TOPIC eve")
        yield stage


def grant(stage, *texts):
    for text in texts:
        fields = acl(text, "User:eve")._asdict()
        fields["resource_name"] = fields.pop("name")
        fields["resource_pattern_type"] = fields.pop("pattern_type")
        stage.ask("CREATE_ACLS", creations=[fields])


def as_eve(stage, *arguments, **options):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checks, "CONTEXT", replace(checks.CONTEXT, principal="User:eve"))
        return stage.admin(*arguments, **options)


def choose(stage, topic):
    as_eve(stage, "update_configs", GROUP, [ConfigChange(DEAD_LETTER_TOPIC, topic)])


def chosen(stage):
    return stage.admin("describe_queue", "eve").dead_letter_topic


def test_a_user_cannot_send_dead_letters_to_the_topic_of_another_team(stage):
    grant(stage, "READ TOPIC dlq.billing", "CREATE CLUSTER")
    with pytest.raises(errors.AccessDeniedError, match=REFUSED):
        as_eve(stage, "create_queue", "eve", dead_letter_topic="dlq.billing")
    for spelling in "dlq.billing", " dlq.billing\n":
        with pytest.raises(errors.AccessDeniedError, match=REFUSED):
            choose(stage, spelling)
    assert chosen(stage) == "dlq.eve"


@pytest.mark.parametrize("operation", ["WRITE", "CREATE", "ALTER_CONFIGS"])
def test_a_writer_or_an_owner_of_a_topic_may_choose_it(stage, operation):
    grant(stage, f"{operation} TOPIC dlq.billing")
    choose(stage, "dlq.billing")
    assert chosen(stage) == "dlq.billing"


def test_a_topic_that_does_not_exist_needs_the_permission_to_create_it(stage):
    with pytest.raises(errors.AccessDeniedError, match=REFUSED):
        choose(stage, "dlq.later")
    grant(stage, "CREATE CLUSTER")
    as_eve(stage, "create_queue", "eve", dead_letter_topic="dlq.later")
    assert chosen(stage) == "dlq.later"


def test_the_current_topic_the_default_and_none_need_no_permission(stage):
    stage.admin("create_queue", "eve", dead_letter_topic="dlq.billing")
    for topic in "dlq.billing", "dlq.eve", "":
        choose(stage, topic)
        assert chosen(stage) == topic


def test_the_default_name_gives_no_access_to_a_topic_that_another_queue_has_chosen(stage):
    stage.admin("create_queue", "billing", dead_letter_topic="dlq.orders")
    grant(stage, "ALL GROUP orders")
    with pytest.raises(errors.AccessDeniedError, match=REFUSED):
        as_eve(stage, "create_queue", "orders", topic="eve")
    grant(stage, "WRITE TOPIC dlq.orders")
    as_eve(stage, "create_queue", "orders", topic="eve")
    assert stage.admin("describe_queue", "orders").dead_letter_topic == "dlq.orders"


@pytest.mark.ci
def test_the_permissions_of_a_restore_suffice_for_a_topic_that_it_leaves_alone(stage):
    grant(stage, "ALTER CLUSTER", "READ TOPIC dlq.billing")
    choose(stage, "dlq.billing")
    assert chosen(stage) == "dlq.billing"
