"""Names the places that a new option of queues has missed, where mypy cannot."""

import inspect
import re
from dataclasses import replace

import pytest
from tests.support.places import ROOT

from odradek.node.amqp import arguments
from odradek.node.amqp.errors import AmqpError
from odradek.node.aws.sqs import attribute_rules
from odradek.node.aws.sqs.attribute_rules import is_settable
from odradek.node.cluster.data_format import row_level
from odradek.node.config import NodeConfig
from odradek.node.config.group_configs import CoordinatorSettings, group_configs
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.data_levels import RELEASES
from odradek.node.metadata.image import EMPTY_IMAGE, ResourceType
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.node.metadata.queue_kinds import kind_of
from odradek.node.metadata.sqs_queues import new_sqs_queue
from odradek.node.queues import options
from odradek.node.queues.options import DeclaredOptions
from odradek.node.queues.state import settings
from odradek.node.queues.state.settings import ShareSettings, share_settings
from odradek.proto.amqp.tables import array_field, field_of, write_table

SOURCE = inspect.getsource(options)
ARGUMENTS = sorted(set(re.findall(r'"(x-[a-z-]+)"', SOURCE)) - {"x-queue-leader-locator"})
"""An unknown locator stands for the default one."""
ATTRIBUTES = re.findall(r'attributes(?:\.get\(|\[)"(\w+)"', SOURCE)

ARGUMENTS_OF_0_5_0 = """
    x-consumer-timeout x-dead-letter-exchange x-dead-letter-routing-key x-dead-letter-strategy x-delivery-limit
    x-expires x-max-length x-max-length-bytes x-max-priority x-message-ttl x-odradek-queue x-odradek-topic x-overflow
    x-queue-mode x-queue-type x-single-active-consumer
"""
ATTRIBUTES_OF_0_5_0 = """
    ContentBasedDeduplication DeduplicationScope DelaySeconds FifoQueue FifoThroughputLimit
    KmsDataKeyReusePeriodSeconds KmsMasterKeyId MaximumMessageSize MessageRetentionPeriod Policy
    ReceiveMessageWaitTimeSeconds RedriveAllowPolicy RedrivePolicy SqsManagedSseEnabled VisibilityTimeout
"""
ALLOWED_ARGUMENTS = arguments._OF_QUEUE | arguments._OF_STORAGE
NEW_ARGUMENTS = sorted(ALLOWED_ARGUMENTS.keys() - ARGUMENTS_OF_0_5_0.split())
NEW_ATTRIBUTES = sorted(attribute_rules._FIFO_RULES.keys() - ATTRIBUTES_OF_0_5_0.split())


def is_validated(name):
    try:
        arguments.of_queue({name: array_field([])}, "a queue")
    except AmqpError as error:
        return "invalid arg" in str(error)
    return False


def test_amqp_validates_each_argument_that_is_read():
    assert ARGUMENTS
    unknown = [name for name in ARGUMENTS if not is_validated(name)]
    assert unknown == [], "these need a row in `amqp/arguments`"


def test_sqs_takes_each_attribute_that_is_read():
    assert ATTRIBUTES
    unknown = [name for name in ATTRIBUTES if not is_settable(name, is_fifo=True)]
    assert unknown == [], "these need a row in `aws/sqs/attribute_rules`"


def test_an_option_reaches_the_setting_of_its_name(monkeypatch):
    shared = set(DeclaredOptions._fields) & set(ShareSettings._fields) - {"kind"}
    asked = options.queue_options(b"")._replace(**dict.fromkeys(shared, 7777))
    monkeypatch.setattr(settings, "options_of", lambda queue: asked)
    rows = PersistentMap({"amqp.q": DeclaredQueueRecord(key="amqp.q")})
    found = share_settings(NodeConfig({}), replace(EMPTY_IMAGE, declared_queues=rows), "amqp.q")
    lost = [name for name in shared if getattr(found, name) != 7777]
    assert lost == [], "`state/settings._of_options` must pass these on"


def with_argument(name):
    """Return the encoded arguments of a queue that has only this one, with an allowed value."""
    allowed = ALLOWED_ARGUMENTS[name]
    if allowed is bool:
        value = True
    elif allowed is None:
        value = "a-name"
    else:
        value = allowed[-1]
    return write_table({name: field_of(value)})


def test_an_option_that_release_0_5_0_would_ignore_needs_a_later_level():
    rows = {name: DeclaredQueueRecord(arguments=with_argument(name)) for name in NEW_ARGUMENTS}
    rows |= {name: new_sqs_queue("q.fifo", {name: "1"}, {}, 0) for name in NEW_ATTRIBUTES}
    ignored = [name for name, row in rows.items() if row_level(row) <= RELEASES["0.5.0"].level]
    assert ignored == [], "`cluster/data_format.row_level` must return the open level for these"


@pytest.mark.parametrize(
    ("page", "names"),
    [("docs/reference/amqp.md", NEW_ARGUMENTS), ("docs/use/sqs.md", NEW_ATTRIBUTES)],
    ids=["amqp", "sqs"],
)
def test_the_manual_has_each_new_option(page, names):
    text = (ROOT / page).read_text(encoding="utf-8")
    assert [name for name in names if name not in text] == [], f"describe these in {page}"


def changes_settings(group, name, rows):
    """Whether a config that is a number or a flag changes what a leader applies to a group."""
    config = NodeConfig({})
    default = CoordinatorSettings(config, {}).of_group({}, name)
    if not isinstance(default, int):
        return False
    other = not default if isinstance(default, bool) else default + 1

    def settings_with(value):
        configs = PersistentMap({(ResourceType.GROUP, group): {name: str(value).lower()}})
        image = replace(EMPTY_IMAGE, declared_queues=PersistentMap(rows), configs=configs)
        return share_settings(config, image, group)

    return settings_with(default) != settings_with(other)


@pytest.mark.parametrize(
    "row", [DeclaredQueueRecord(key="amqp.q"), new_sqs_queue("q", {}, {}, 0)], ids=["amqp", "sqs"]
)
def test_a_declared_queue_refuses_a_config_that_its_options_override(row):
    applied = [name for name in group_configs() if changes_settings("native", name, {})]
    assert applied
    overridden = [name for name in applied if not changes_settings(row.key, name, {row.key: row})]
    accepted = [name for name in overridden if (ResourceType.GROUP, name) not in kind_of(row).fixed_configs]
    assert accepted == [], "these have no effect, so `metadata/queue_kinds` must list them as fixed"


@pytest.mark.parametrize("name", ["x-max-length", "x-max-length-bytes", "x-single-active-consumer"])
def test_a_repeated_declaration_may_say_false_for_a_missing_argument(name):
    with_false = write_table({name: field_of(False)})
    assert arguments.compared_of_queue(with_false) == arguments.compared_of_queue(b"")


@pytest.mark.parametrize(
    ("name", "value"),
    {
        "x-overflow": "reject-publish",
        "x-dead-letter-strategy": "at-least-once",
        "x-queue-type": "quorum",
        "x-queue-mode": "lazy",
        "x-queue-version": 2,
        "x-queue-leader-locator": "balanced",
        "x-quorum-initial-group-size": 3,
    }.items(),
)
def test_a_repeated_declaration_may_neither_add_nor_omit_an_argument_that_rabbitmq_compares(name, value):
    both = [arguments.compared_of_queue(one) for one in (write_table({name: field_of(value)}), b"")]
    for asked, current in both, both[::-1]:
        with pytest.raises(AmqpError, match=f"inequivalent arg '{name}'"):
            arguments.check_equivalent(asked, current, "a queue")
