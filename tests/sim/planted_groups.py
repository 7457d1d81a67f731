"""Planted faults of consumer groups, streams groups and migration; see `mutants`."""

from __future__ import annotations

from typing import Any

from tests.sim.cluster import Patches, everywhere

from odradek.node.coordinator.result import Result
from odradek.node.coordinator.runtime import Shard
from odradek.node.groups.consumer import conversion
from odradek.node.groups.consumer.group import ConsumerGroup
from odradek.node.groups.modern.group import MemberAssignment, ModernGroup
from odradek.node.groups.modern.protocol import GroupStored
from odradek.node.groups.records import ACTIVE
from odradek.node.groups.streams.group import StreamsGroup
from odradek.node.groups.streams.protocol import StreamsProtocol
from odradek.node.requests import request_order
from odradek.proto.kafka.api import ApiKey
from odradek.proto.kafka.errors import ErrorCode


def partition_handed_over_before_its_release(patch: Patches) -> None:
    patch.setattr(ModernGroup, "is_free", lambda self, member, unit: True)


def member_epoch_of_a_commit_not_checked(patch: Patches) -> None:
    original = ModernGroup.check_commit

    def lenient(self: ModernGroup, command: Any) -> ErrorCode:
        return ErrorCode.NONE if command.member_id in self.members else original(self, command)

    patch.setattr(ModernGroup, "check_commit", lenient)


def transactions_commit_for_a_removed_member(patch: Patches) -> None:
    original = ModernGroup.check_commit

    def lenient(self: ModernGroup, command: Any) -> ErrorCode:
        error = original(self, command)
        return ErrorCode.NONE if command.transaction and error is ErrorCode.UNKNOWN_MEMBER_ID else error

    patch.setattr(ModernGroup, "check_commit", lenient)


def member_answered_before_its_record_is_committed(patch: Patches) -> None:
    original = Shard._execute

    def hasty(self: Shard, machine: Any, result: Result[object]) -> None:
        if any(isinstance(then, GroupStored) for then in result.then):
            early: Result[object] = Result()
            early.replies += result.replies
            result.replies.clear()
            original(self, machine, early)
        original(self, machine, result)

    patch.setattr(Shard, "_execute", hasty)


def revocations_of_members_forgotten_on_load(patch: Patches) -> None:
    original = ModernGroup.load

    def forgetful(self: ModernGroup, stored: Any) -> Any:
        yield from original(self, stored)
        for member in self.members.values():
            self.assign(member, member.current._replace(revoking={}))

    patch.setattr(ModernGroup, "load", forgetful)


def migration_forgets_what_classic_members_own(patch: Patches) -> None:
    original = conversion.to_consumer_group

    def forgetful(*arguments: Any) -> ConsumerGroup:
        group = original(*arguments)
        for member in group.members.values():
            group.assign(member, MemberAssignment(group.epoch, group.epoch))
        return group

    everywhere(patch, "to_consumer_group", original, forgetful)


def replaced_static_member_can_still_commit(patch: Patches) -> None:
    original = ModernGroup.check_commit

    def by_instance(self: ModernGroup, command: Any) -> ErrorCode:
        if (holder := self.static_members.get(command.instance_id)) is not None:
            command = command._replace(member_id=holder.profile.member_id)
        return original(self, command)

    patch.setattr(ModernGroup, "check_commit", by_instance)


def late_heartbeat_of_a_member_taken(patch: Patches) -> None:
    original = request_order.subjects_of
    heartbeats = ApiKey.CONSUMER_GROUP_HEARTBEAT, ApiKey.STREAMS_GROUP_HEARTBEAT

    def careless(api: Any, *rest: Any) -> Any:
        return () if api.key in heartbeats else original(api, *rest)

    everywhere(patch, "subjects_of", original, careless)


def active_task_given_while_another_process_has_it(patch: Patches) -> None:
    def is_free(self: StreamsGroup, member: Any, unit: Any) -> bool:
        return all(
            holder is member or holder.profile.process_id != member.profile.process_id
            for (scope, number), holders in self.holders.items()
            if (scope[1:], number) == (unit[0][1:], unit[1])
            for holder in holders
        )

    patch.setattr(StreamsGroup, "is_free", is_free)


def standby_task_given_to_a_process_that_has_the_task(patch: Patches) -> None:
    original = StreamsGroup.is_free

    def is_free(self: StreamsGroup, member: Any, unit: Any) -> bool:
        return not unit[0].startswith(ACTIVE) or original(self, member, unit)

    patch.setattr(StreamsGroup, "is_free", is_free)


def tasks_not_repeated_after_a_lost_response(patch: Patches) -> None:
    original = StreamsProtocol._response

    def silent(self: StreamsProtocol, group: Any, member: Any, before: Any, command: Any, now: Any) -> Any:
        return original(self, group, member, before, command._replace(owned=None), now)

    patch.setattr(StreamsProtocol, "_response", silent)
