"""Turns AlterConfigs and IncrementalAlterConfigs requests into metadata records.

The resources are topics, brokers, groups and client metrics subscriptions. The changes of one resource succeed or fail
together, independently of other resources. `effective_configs` validates the names and values.

Source: KIP-133, KIP-226, KIP-339; Kafka 4.3 ConfigAdminManager and ConfigurationControlManager, observed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from odradek.common.slices import Steps
from odradek.node.controller.configs.effective_configs import EffectiveConfigs
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.tiers import NOT_PROBED, StoreProbe, store_refusal
from odradek.node.metadata import guards
from odradek.node.metadata.image import ConfigResource, MetadataImage, ResourceType
from odradek.node.metadata.inherited_retention import RETENTION_MS, choice_records
from odradek.node.metadata.records import ConfigRecord, ControllerResult, Record
from odradek.node.metadata.tiers import is_tiered
from odradek.proto.kafka.config_types import ConfigDefinition, ConfigType, split_list
from odradek.proto.kafka.errors import ErrorCode


class ConfigOperation(IntEnum):
    """An operation of IncrementalAlterConfigs, numbered as in Kafka's protocol."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


@dataclass(frozen=True, slots=True)
class AlterConfigOp:
    """One operation on one config. `repr` hides the value, which may be a password."""

    name: str
    operation: int
    value: str | None = field(repr=False)
    only_missing: bool = False
    """Leave a config alone that the resource has."""
    only_key: str = ""
    """In a list of `key:value`, SET replaces only the elements with this key, and SUBTRACT must leave one."""


@dataclass(frozen=True, slots=True)
class ConfigAlteration:
    """The requested config changes of one resource. `resource_type` is not yet validated."""

    resource_type: int
    resource_name: str
    changes: Sequence[AlterConfigOp]
    only_with: str = ""
    """Leave the resource alone unless it has this config."""
    is_of_node: bool = False


@dataclass(frozen=True, slots=True)
class ConfigOutcome:
    """The result of altering the configs of one resource."""

    resource_type: int
    resource_name: str
    error: ErrorCode = ErrorCode.NONE
    message: str | None = None


AlterConfigs = Callable[
    [MetadataImage, Sequence[ConfigAlteration], EffectiveConfigs, StoreProbe],
    Steps[ControllerResult[list[ConfigOutcome]]],
]
"""Either of the two functions below."""


def incremental_alter_configs(
    image: MetadataImage,
    alterations: Sequence[ConfigAlteration],
    rules: EffectiveConfigs,
    probe: StoreProbe = NOT_PROBED,
) -> Steps[ControllerResult[list[ConfigOutcome]]]:
    """Apply the operations to the current configs, with one outcome per entry of the request."""
    return _alter(image, alterations, rules, probe, replace=False)


def replace_configs(
    image: MetadataImage,
    alterations: Sequence[ConfigAlteration],
    rules: EffectiveConfigs,
    probe: StoreProbe = NOT_PROBED,
) -> Steps[ControllerResult[list[ConfigOutcome]]]:
    """Replace all configs of each resource with its SET operations, as the old AlterConfigs does."""
    return _alter(image, alterations, rules, probe, replace=True)


def resource_error(image: MetadataImage, resource_type: int, name: str) -> tuple[ErrorCode, str] | None:
    """Return the error code and message if the resource does not exist or cannot have configs, or else None."""
    if resource_type == ResourceType.TOPIC:
        if not name:
            return ErrorCode.INVALID_REQUEST, "a topic resource needs a name"
        if name not in image.topics_by_name:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"there is no topic '{name}'"
    elif resource_type == ResourceType.BROKER:
        if name and (not _is_node_id(name) or int(name) not in image.brokers):
            return (
                ErrorCode.INVALID_REQUEST,
                f"'{name}' is not a registered broker: name one, or none for all",
            )
    elif resource_type in (ResourceType.GROUP, ResourceType.CLIENT_METRICS):
        if not name:
            return ErrorCode.INVALID_REQUEST, f"a {ResourceType(resource_type).name} resource needs a name"
    else:
        return ErrorCode.INVALID_REQUEST, f"resource type {resource_type} has no settings that can be changed"
    return None


def _alter(
    image: MetadataImage,
    alterations: Sequence[ConfigAlteration],
    rules: EffectiveConfigs,
    probe: StoreProbe,
    *,
    replace: bool,
) -> Steps[ControllerResult[list[ConfigOutcome]]]:
    seen: set[ConfigResource] = set()
    repeated: set[ConfigResource] = set()
    for entry in alterations:
        yield
        resource = (entry.resource_type, entry.resource_name)
        (repeated if resource in seen else seen).add(resource)
    records: list[Record] = []
    outcomes: list[ConfigOutcome] = []
    for entry in alterations:
        yield
        resource = (entry.resource_type, entry.resource_name)
        try:
            if resource in repeated:
                raise ItemError(ErrorCode.INVALID_REQUEST, "the resource is in the request more than once")
            changes = _changes_of(image, entry, rules, probe, replace=replace)
        except ItemError as refused:
            outcomes.append(ConfigOutcome(*resource, refused.error, refused.message))
            continue
        if (retention := _set_retention(entry)) and (chosen := choice_records(image, entry.resource_name)):
            records += chosen
            changes[RETENTION_MS] = retention  # also if it is stored already, so that the logs take it
        if changes:
            records.append(ConfigRecord.of(*resource, changes))
        outcomes.append(ConfigOutcome(*resource))
    return ControllerResult(records, outcomes)


def _set_retention(entry: ConfigAlteration) -> str | None:
    """Return the `retention.ms` that a request sets on a topic."""
    changes = entry.changes if entry.resource_type == ResourceType.TOPIC else ()
    is_set = (one for one in changes if one.name == RETENTION_MS and one.operation == ConfigOperation.SET)
    return next((one.value for one in is_set), None)


def _changes_of(
    image: MetadataImage,
    entry: ConfigAlteration,
    rules: EffectiveConfigs,
    probe: StoreProbe,
    *,
    replace: bool,
) -> dict[str, str | None]:
    """Validate one entry of the request and return its net changes. None removes a config."""
    resource = (entry.resource_type, entry.resource_name)
    _check_shape(entry)
    wrong = resource_error(image, *resource)
    if wrong is not None:
        raise ItemError(*wrong)
    before = image.config(*resource)
    if entry.only_with and entry.only_with not in before:
        return {}
    after: dict[str, str] = {} if replace else dict(before)
    for change in entry.changes:
        if not (change.only_missing and change.name in before):
            _change(after, change, rules.definition(entry.resource_type, change.name))
    changes: dict[str, str | None] = {name: None for name in before if name not in after}
    changes.update({name: value for name, value in after.items() if before.get(name) != value})
    if refusal := _refusal(image, entry, after, changes, replace=replace):
        raise ItemError(*refusal)
    touched = [change.name for change in entry.changes]
    message = rules.check(image, resource, after, touched if not replace else [*touched, *changes])
    if message is None and is_tiered(changes):
        message = store_refusal(image, probe)
    if message is not None:
        # Kafka answers INVALID_CONFIG for topics and groups only.
        is_own_error = entry.resource_type in (ResourceType.TOPIC, ResourceType.GROUP)
        raise ItemError(ErrorCode.INVALID_CONFIG if is_own_error else ErrorCode.INVALID_REQUEST, message)
    return changes


def _refusal(
    image: MetadataImage,
    entry: ConfigAlteration,
    after: Mapping[str, str],
    changes: Mapping[str, str | None],
    *,
    replace: bool,
) -> guards.Refusal | None:
    resource = (entry.resource_type, entry.resource_name)
    if replace and entry.is_of_node:  # as at the end of a queue's deletion
        return guards.config_change(image, resource, changes)
    if replace and (refusal := guards.config_replacement(image, resource, after)):
        return refusal
    return guards.config_change(image, resource, changes) or guards.config_removal(image, resource, after)


def changed(
    before: Mapping[str, str],
    changes: Iterable[AlterConfigOp],
    definition: Callable[[str], ConfigDefinition | None],
) -> dict[str, str] | None:
    """Return the configs with these operations applied, or None if the controller would refuse one of them."""
    after, entry = dict(before), ConfigAlteration(0, "", list(changes))
    try:
        _check_shape(entry)
        for change in entry.changes:
            _change(after, change, definition(change.name))
    except ItemError:
        return None
    return after


def _check_shape(entry: ConfigAlteration) -> None:
    names = [change.name for change in entry.changes]
    if len(set(names)) != len(names):
        raise ItemError(
            ErrorCode.INVALID_REQUEST, "a setting is in the request more than once for its resource"
        )
    for change in entry.changes:
        if change.value is None and change.operation != ConfigOperation.DELETE:
            raise ItemError(ErrorCode.INVALID_REQUEST, f"{change.name} needs a value")


def _change(after: dict[str, str], change: AlterConfigOp, definition: ConfigDefinition | None) -> None:
    if change.operation == ConfigOperation.DELETE:
        after.pop(change.name, None)
        return
    assert change.value is not None, "checked by _check_shape"
    if change.operation == ConfigOperation.SET:
        old = split_list(after.get(change.name, "")) if change.only_key else ()
        kept = [element for element in old if element.partition(":")[0].strip() != change.only_key]
        after[change.name] = ",".join([*kept, change.value])
        return
    if change.operation not in (ConfigOperation.APPEND, ConfigOperation.SUBTRACT):
        raise ItemError(ErrorCode.INVALID_REQUEST, f"{change.operation} is not an operation on a setting")
    if definition is None or definition.type is not ConfigType.LIST:
        operation = ConfigOperation(change.operation).name
        raise ItemError(ErrorCode.INVALID_CONFIG, f"{operation} needs a list, and {change.name} is not one")
    elements = list(split_list(after.get(change.name, definition.default or "")))
    given = split_list(change.value)
    if change.operation == ConfigOperation.APPEND:
        elements += [element for element in given if element not in elements]
    else:
        elements = [element for element in elements if element not in given]
        if change.only_key and change.only_key not in (one.partition(":")[0].strip() for one in elements):
            raise ItemError(
                ErrorCode.INVALID_CONFIG, f"{change.name} would lose its last entry for {change.only_key}"
            )
    after[change.name] = ",".join(elements)


def _is_node_id(name: str) -> bool:
    return name.isascii() and name.isdigit() and len(name) <= 10
