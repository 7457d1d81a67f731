"""Recognises a setting that is given to the wrong kind of resource, and names the right one.

As in Kafka, the cluster stores a broker setting of any name that is not `misspelt`, since it may be a plugin's. So a
group's setting on the cluster would have no effect. The gRPC API, and with it the command and the console, refuse it.
"""

from __future__ import annotations

from odradek.node.config.definitions import LISTENER_PREFIX, broker_definition, is_foreign, synonyms_of
from odradek.node.config.group_configs import group_configs
from odradek.node.config.row import UpdateMode
from odradek.storage.log_config import topic_definitions


def misplaced_on_broker(name: str) -> str | None:
    """Returns why `name` cannot be meant as a setting of a node or the cluster, or None if it can."""
    if (is_foreign(name) and name not in topic_definitions()) or name.startswith(LISTENER_PREFIX):
        return None
    if known := broker_definition(name):
        synonym = broker_definition(synonyms_of(name)[0])
        assert synonym is not None, name
        if known.update_mode is UpdateMode.READ_ONLY and synonym.update_mode is not UpdateMode.READ_ONLY:
            return f"{name} cannot be changed while the node runs: set {synonym.name}"
        return None
    if topic := topic_definitions().get(name):
        if topic.synonyms:
            return f"{name} is a topic setting: set {topic.synonyms[0]} to change the default of all topics"
        return f"{name} is a topic setting, and has no default for all topics: set it on each topic"
    if group := group_configs().get(name):
        if group.default_setting:
            return (
                f"{name} is a group setting: set {group.default_setting} to change the default of all groups"
            )
        return f"{name} is a group setting, and has no default for all groups: set it on each group"
    return None


def misplaced_on_topic(name: str) -> str | None:
    """Returns an error that names the topic setting, if `name` is the broker setting with its default; else None."""
    if name in topic_definitions():
        return None
    for topic in topic_definitions().values():
        if name in topic.synonyms:
            return f"{name} is not a topic setting, but the default of all topics: set {topic.name}"
    return None
