"""Checks the section `sns_topics`, whose entries have their subscriptions within them.

A topic or a subscription that exists gets the attributes and tags that its entry names, and keeps the others. A missing
subscription is always made, as a missing binding is.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.json_forms import FormError, JsonObject, described, text_of
from odradek.node.aws import permissions
from odradek.node.aws.policies import check_unrestricting
from odradek.node.aws.sns import rows, shapes, subscriptions, topics
from odradek.node.aws.sns.errors import INVALID_PARAMETER
from odradek.node.aws.sns.subscription_attributes import DEFAULTS, dead_letter_queue_of, with_attributes
from odradek.node.aws.sns.topic_attributes import value_in
from odradek.node.aws.sqs.lookup import check_not_standby
from odradek.node.definitions.aws.calls import as_refusals, call_of
from odradek.node.definitions.aws.fields import as_arn, attributes_of, differing, tags_of
from odradek.node.definitions.aws.queues import SqsChecker
from odradek.node.definitions.native_fields import check_known
from odradek.node.definitions.once import left_so, may_replace
from odradek.node.definitions.plan import (
    UNCHANGED,
    Change,
    ClusterConflictError,
    EntryVerdict,
    FileEntry,
    ImportScope,
    repeated,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Section
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, SnsTopicRecord, subscriptions_of, unpack
from odradek.proto.aws.names import is_fifo_name, is_topic_name

_TOPIC_FIELDS: Final = frozenset({"name", "attributes", "tags", "subscriptions"})
_SUBSCRIPTION_FIELDS: Final = frozenset({"queue", "attributes"})


@dataclass(slots=True)
class _TopicPlan:
    """The changes for one entry, in their order."""

    name: str
    may_replace: bool
    changes: list[Change] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)
    """What exists otherwise than in the entry. The changes mend it only with `may_replace`."""
    added: list[str] = field(default_factory=list)
    """The queues of the new subscriptions."""

    async def apply(self) -> None:
        with as_refusals():
            for change in self.changes:
                await change()

    def verdict_on_existing(self) -> EntryVerdict:
        difference = f"it differs in {', '.join(self.differences)}"
        if not self.changes:
            return left_so(difference) if self.differences else UNCHANGED
        notes = [f"it lacks the subscription of {', '.join(self.added)}"] if self.added else []
        if self.differences:
            notes.append(difference if self.may_replace else left_so(difference).note)
        return to_update(self.apply, "; ".join(notes))


class SnsChecker:
    """Compares a file's SNS topics with the cluster's, after `queues` has checked its section."""

    def __init__(self, scope: ImportScope, queues: SqsChecker) -> None:
        self._scope = scope
        self._queues = queues
        self._call = call_of(scope)
        self._first: dict[str, FileEntry] = {}

    async def check(self, entry: FileEntry) -> EntryVerdict:
        check_known(entry.fields, _TOPIC_FIELDS)
        name = text_of(entry.fields, "name")
        if not is_topic_name(name):
            raise FormError("a name has up to 256 letters, digits, - and _, and may end with .fifo")
        first = self._first.setdefault(name, entry)
        if first is not entry:
            return repeated(first.place, is_same=first.fields == entry.fields)
        plan = _TopicPlan(name, may_replace(self._scope, Section.SNS_TOPICS, entry))
        current = self._scope.image.sns_topics.get(name)
        with as_refusals():
            self._plan_topic(plan, entry.fields, current)
        await slices.run(self._plan_subscriptions(plan, entry.fields.get("subscriptions") or []))
        if current is not None:
            return plan.verdict_on_existing()
        return to_create(plan.apply)

    def _plan_topic(self, plan: _TopicPlan, fields: JsonObject, current: SnsTopicRecord | None) -> None:
        call = self._call
        asked = attributes_of(call, fields)
        is_fifo = str(is_fifo_name(plan.name)).lower()
        if asked.pop("FifoTopic", is_fifo).lower() != is_fifo:
            raise FormError("FifoTopic must be true exactly if the name ends with .fifo")
        attributes = topics.checked_topic_attributes(plan.name, asked)
        check_unrestricting(call, attributes, INVALID_PARAMETER)
        tags = [shapes.Tag(key=key, value=value) for key, value in tags_of(fields).items()]
        topics.with_tags({}, tags)
        if current is not None:
            self._plan_update(plan, current, {name: value_in(attributes, name) for name in asked}, tags)
            return
        permissions.require_to_create_topic(call, plan.name, exists=False)
        with as_refusals(is_of_cluster=True):
            check_not_standby(self._scope.image, INVALID_PARAMETER)
        request = shapes.CreateTopicRequest(
            name=plan.name, attributes=asked | {"FifoTopic": is_fifo}, tags=tags
        )
        plan.changes.append(partial(topics.create_topic, call, request))

    def _plan_update(
        self, plan: _TopicPlan, current: SnsTopicRecord, asked: Mapping[str, str], tags: list[shapes.Tag]
    ) -> None:
        call = self._call
        permissions.require_to_describe_topic(call, plan.name)
        arn = rows.arn_of_topic(call, plan.name)
        changes: dict[str, Change] = {}
        for name, value in differing(asked, partial(value_in, unpack(current.attributes))).items():
            request = shapes.SetTopicAttributesRequest(
                topic_arn=arn, attribute_name=name, attribute_value=value
            )
            changes[name] = partial(topics.set_topic_attributes, call, request)
        with as_refusals(is_of_cluster=True):
            has_tags = topics.with_tags(unpack(current.tags), tags) == unpack(current.tags)
        if not has_tags:
            tagging = shapes.TagResourceRequest(resource_arn=arn, tags=tags)
            changes["tags"] = partial(topics.tag_resource, call, tagging)
        plan.differences += changes
        if changes and plan.may_replace:
            permissions.require_to_configure_topic(call, plan.name)
            plan.changes += changes.values()

    def _plan_subscriptions(self, plan: _TopicPlan, entries: object) -> Steps[None]:
        if not isinstance(entries, list):
            raise FormError(f"'subscriptions' must be a list, not {described(entries)}")
        present = {}
        for row in subscriptions_of(self._scope.image.sns_subscription_index, plan.name):
            present[row.queue] = row
            yield
        seen = set()
        for index, fields in enumerate(entries):
            with as_refusals(f"subscriptions[{index}]"):
                asked = self._read_subscription(plan.name, fields)
                if asked.queue in seen:
                    raise FormError(f"the queue '{asked.queue}' is subscribed twice")
                seen.add(asked.queue)
                attributes = attributes_of(self._call, fields)
                yield from self._plan_subscription(plan, asked, attributes, present.get(asked.queue))
            yield

    def _read_subscription(self, topic: str, fields: object) -> SnsSubscriptionRecord:
        if not isinstance(fields, Mapping):
            raise FormError(f"it must be an object with a 'queue', not {described(fields)}")
        check_known(fields, _SUBSCRIPTION_FIELDS)
        endpoint = as_arn(self._call, text_of(fields, "queue"))
        queue = subscriptions.subscribed_queue(topic, "sqs", endpoint)
        return SnsSubscriptionRecord(topic=topic, queue=queue, endpoint=endpoint)

    def _plan_subscription(
        self,
        plan: _TopicPlan,
        asked: SnsSubscriptionRecord,
        attributes: dict[str, str],
        current: SnsSubscriptionRecord | None,
    ) -> Steps[None]:
        call = self._call
        result = yield from with_attributes(current or asked, attributes)
        if current is None:
            request = shapes.SubscribeRequest(
                topic_arn=rows.arn_of_topic(call, plan.name),
                protocol="sqs",
                endpoint=asked.endpoint,
                attributes=attributes,
            )
            self._check_ends(asked, result)
            plan.added.append(asked.queue)
            plan.changes.append(partial(subscriptions.subscribe, call, request))
            return
        stored = DEFAULTS | unpack(current.attributes)
        changes = differing(
            {name: result.get(name, "") for name in attributes}, lambda one: stored.get(one, "")
        )
        plan.differences += (f"{name} of {asked.queue}" for name in changes)
        if changes and plan.may_replace:
            self._check_ends(asked, result)
            find = partial(rows.existing_subscription, call, current.key)
            change = partial(subscriptions.change_subscription, call, changes=changes)
            plan.changes.append(partial(rows.edit, call, find, change))

    def _check_ends(self, asked: SnsSubscriptionRecord, attributes: Mapping[str, str]) -> None:
        """Check the queues that a subscription writes to. A misspelt one would lose the topic's messages."""
        permissions.require_to_subscribe(self._call, asked.topic, asked.queue)
        names = [asked.queue]
        if dead_letter_queue := dead_letter_queue_of(attributes):
            permissions.require_to_name_dead_letter_queue(self._call, dead_letter_queue)
            names.append(dead_letter_queue)
        for name in names:
            if not self._queues.has_queue(name):
                raise ClusterConflictError(
                    f"the SQS queue '{name}' is neither a valid entry of the file nor in the cluster"
                )
