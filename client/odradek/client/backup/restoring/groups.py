"""Restores the state and the settings of groups and queues, for the topics of a plan.

Members may run meanwhile, because they are assigned a topic only when its restore has ended.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.plan import RestorePlan
from odradek.client.backup.snapshots import bindings_of, group_settings, limited_topics_of, queue_topics
from odradek.client.connection.rpc import GrpcRequest, GrpcResponse
from odradek.client.errors import OdradekError
from odradek.client.filling.calls import Calls, for_each
from odradek.proto.queue_configs import BINDINGS, LIMITED_TOPICS, RULES, has_limit, is_queue
from odradek.v1 import backup_service_pb2 as pb
from odradek.v1 import config_service_pb2 as config_pb


class RestoredGroups:
    """The groups of one restore into the cluster of `target`. Its methods raise BackupError and OdradekError."""

    def __init__(
        self, calls: Calls, plan: RestorePlan, target: pb.ClusterSnapshot, *, is_promotion: bool
    ) -> None:
        self._is_promotion = is_promotion
        self._calls = calls
        self._plan = plan
        self._target = target
        self._present = {one.group_id: one for one in target.groups}

    async def check(self, *, allows_members: bool) -> None:
        """Refuse groups whose state the cluster would not take."""
        running, of_amqp = [], queue_topics(self._plan.snapshot)  # their clients come back by themselves
        for group in self._plan.groups:
            if (found := self._present.get(name := group.group_id)) is None:
                continue
            if found.is_share_group != group.is_share_group:
                raise BackupError(
                    f"group {name} exists, and is of another type: delete it first{self._or_skip(name)}"
                )
            if found.has_members and not allows_members and name not in of_amqp:
                running.append(name)
        if running:
            raise self._in_use(*sorted(running))

    def notes_on_rules(self) -> Iterator[str]:
        """Name the order and the limits that a queue does not get back, because it exists and keeps its settings."""
        of_source = group_settings(self._plan.snapshot)
        of_target = group_settings(self._target)
        for group in self._plan.groups:
            name = group.group_id
            saved = of_source.get(name, {})
            own = of_target.get(name, {})
            rules = [rule for rule in RULES if rule in saved and rule not in own]
            lacking = [
                f"{rule}={saved[rule]}" for rule in rules if rule != LIMITED_TOPICS or has_limit(saved)
            ]
            if lacking and name in self._present and is_queue(own):
                command = shlex.join(["odradek", "config", "set", f"group:{name}", *lacking])
                yield f"queue {name} exists, and keeps its settings: for the backup's rules, first run `{command}`"

    async def restore_settings(self, *, validate_only: bool = False) -> None:
        await for_each(self._updates(validate_only), lambda one: self._send(one.resource.name, one))

    def _updates(self, validate_only: bool) -> Iterator[config_pb.UpdateConfigsRequest]:
        """A group that exists keeps its settings, which apply to its other topics too."""
        of_source = group_settings(self._plan.snapshot)
        of_target = group_settings(self._target)
        for group in self._plan.groups:
            saved = of_source.get(group.group_id, {})
            own = of_target.get(group.group_id, {})
            request = config_pb.UpdateConfigsRequest(validate_only=validate_only)
            request.resource.type = config_pb.CONFIG_RESOURCE_TYPE_GROUP
            request.resource.name = group.group_id
            # The workers of a deleted queue make a plain share group of its name.
            takes_settings = group.group_id not in self._present or (is_queue(saved) and not is_queue(own))
            lacking = sorted(set(saved) - {*own, BINDINGS, LIMITED_TOPICS}) if takes_settings else []
            for name in lacking:
                request.changes.add(name=name, operation=config_pb.CONFIG_OPERATION_SET, value=saved[name])
            additions = {BINDINGS: _added_bindings(saved, own)}
            if takes_settings or has_limit(own):
                additions[LIMITED_TOPICS] = _added_limited_topics(saved, own)
            for name, entries in additions.items():
                if entries:
                    request.changes.add(
                        name=name, operation=config_pb.CONFIG_OPERATION_APPEND, value=",".join(entries)
                    )
            if request.changes:
                yield request

    async def restore_states(self) -> None:
        async def restore(group: pb.GroupSnapshot) -> None:
            omitted = self._plan.omitted_letters.get(group.group_id, ())
            request = pb.RestoreGroupRequest(
                group=group, omitted_letters=omitted, only_while_restoring=self._is_promotion
            )
            await self._send(group.group_id, request)

        await for_each(self._plan.groups, restore)

    def queue_notes(self) -> pb.QueueNotes:
        """Return the deleted queues and awaited topics to restore, once the plan is read."""
        saved, partitions = self._plan.snapshot.queue_notes, self._plan.partitions
        notes = pb.QueueNotes(awaited_topics=saved.awaited_topics)
        notes.deleted_queues.extend(filter(None, map(self._plan.part_of, saved.deleted_queues)))
        for one in (one for queue in notes.deleted_queues for one in queue.partitions):
            one.offset = min(one.offset, partitions[one.topic, one.partition].end_offset)
        return notes

    async def _send(self, group_id: str, request: GrpcRequest[GrpcResponse]) -> None:
        try:
            await self._calls.send(request)
        except OdradekError as error:
            if error.reason in ("NON_EMPTY_GROUP", "REBALANCE_IN_PROGRESS"):
                raise self._in_use(group_id) from None
            error.message = f"group {group_id[:200]!r}: {error.message}"
            if not self._is_promotion:
                error.message += " (--skip-group leaves a group out)"
            raise

    def _in_use(self, first: str, *others: str) -> BackupError:
        also = f" (also {', '.join(others)})" if others else ""
        return BackupError(f"group {first} has members{also}: stop them first{self._or_skip(first)}")

    def _or_skip(self, group_id: str) -> str:
        if self._is_promotion:  # which has no such option
            return ""
        return f", or leave its state out with --skip-group {shlex.quote(group_id)}"


def _added_bindings(saved: Mapping[str, str], own: Mapping[str, str]) -> list[str]:
    """Return the saved bindings of the topics for which the queue has none."""
    bound = dict(bindings_of(own))
    return [f"{topic}:{pattern}" for topic, pattern in bindings_of(saved) if topic not in bound]


def _added_limited_topics(saved: Mapping[str, str], own: Mapping[str, str]) -> list[str]:
    limited = limited_topics_of(own)
    return [topic for topic in limited_topics_of(saved) if topic not in limited]
