"""Which configs of its group a declared queue applies."""

from dataclasses import replace

import pytest

from odradek.node.config import NodeConfig
from odradek.node.config.group_configs import CoordinatorSettings, group_configs
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.image import EMPTY_IMAGE, ResourceType
from odradek.node.metadata.persistent_map import PersistentMap
from odradek.node.metadata.queue_kinds import kind_of
from odradek.node.metadata.sqs_queues import new_sqs_queue
from odradek.node.queues.state.settings import share_settings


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
