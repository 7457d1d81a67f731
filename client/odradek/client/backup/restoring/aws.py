"""Chooses the SQS queues, SNS topics and subscriptions of a restore, and sends them.

A queue comes back exactly if its topic does, and `amqp` restores its group. A chosen queue brings its subscriptions,
and their topics if the cluster lacks them. A topic or a subscription that already exists stays as it is.

A copy under another name gets no subscriptions, because it would get each new message too. Where ACLs apply it gets no
redrive policy either, which would let the users of the new name write to the dead-letter queue.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Final

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.restoring.expiry import ends_soon
from odradek.client.filling.calls import Calls
from odradek.client.text.wording import counted, few
from odradek.proto.aws.names import (
    FIFO_SUFFIX,
    QUEUE_PREFIX,
    is_fifo_name,
    is_queue_name,
    queue_key,
    queue_name_of_arn,
)
from odradek.proto.aws.restrictions import restriction_in
from odradek.v1 import backup_service_pb2 as pb

_BYTES_AT_ONCE: Final = 32 * 1024
"""A request is full at this size, which some hundred usual rows have, or one with a large policy."""
_KINDS: Final = ("queues", "topics", "subscriptions")
_REDRIVE_POLICY: Final = "RedrivePolicy"
_RETENTION: Final = "MessageRetentionPeriod"
_DEFAULT_RETENTION_S: Final = 4 * 86_400
_RETENTION_S_MAX: Final = 14 * 86_400
_TOPIC_MARKS: Final = {
    "file.delete.delay.ms": "1000",
    "odradek.queue.enable": "true",
    "odradek.queue.max.delay.ms": "31622400000",
    "retention.ms": "-1",
}
"""Settings that the node gives to a queue's topic. They tell it from a client's topic whose name has the prefix."""


def counts_of(rows: pb.AwsSnapshot) -> list[str]:
    """Count the rows for a command's summary."""
    counts = {
        "SQS queue": len(rows.queues),
        "SNS topic": len(rows.topics),
        "subscription": len(rows.subscriptions),
    }
    return [counted(count, noun) for noun, count in counts.items() if count]


def add_unsaved_queues(snapshot: pb.ClusterSnapshot) -> list[str]:
    """Give a row to each queue of which the command of release 0.4.0 has saved only the messages. Returns notes.

    The queue's own retention is unknown, and a shorter one would delete messages."""
    if snapshot.aws.ByteSize():
        return []
    for topic in filter(_is_of_queue, snapshot.topics):
        name = topic.name.removeprefix(QUEUE_PREFIX)
        queue = snapshot.aws.queues.add(
            name=name, create_time_ms=snapshot.time_ms, change_time_ms=snapshot.time_ms
        )
        queue.attributes[_RETENTION] = str(_RETENTION_S_MAX)
        if is_fifo_name(name):
            queue.attributes["FifoQueue"] = "true"
    if not snapshot.aws.queues:
        return []
    names = few([one.name for one in snapshot.aws.queues])
    return [
        f"a command before release 0.5.0 has saved no SNS topics, and only the messages of the SQS queues {names}:"
        f" a restored queue gets the default attributes, and a {_RETENTION} of 14 days"
    ]


def _is_of_queue(topic: pb.TopicSnapshot) -> bool:
    name = topic.name.removeprefix(QUEUE_PREFIX)
    return name != topic.name and is_queue_name(name) and _TOPIC_MARKS.items() <= dict(topic.configs).items()


class RestoredAws:
    """Takes the part of SQS and SNS out of `source`, for the cluster of `target`. Raises BackupError.

    `names` has the only topics to restore, each with its new name, and is empty for a whole cluster."""

    def __init__(
        self, source: pb.ClusterSnapshot, target: pb.ClusterSnapshot, names: Mapping[str, str]
    ) -> None:
        self.rows = pb.AwsSnapshot()
        self.notes: list[str] = []
        """What an operator would not expect."""
        self._age_s = (target.time_ms - source.time_ms) / 1000
        self._now_ms = target.time_ms
        self._oldest_waiting_ms: Mapping[str, int] = {}
        self._filled: set[str] = set()  # the queues whose topics have records
        not_renamed = self._add_queues(source, target, names)
        saved = source.aws
        self.rows.subscriptions.extend(
            one for one in saved.subscriptions if not names or queue_name_of_arn(one.endpoint) in not_renamed
        )
        subscribed = {one.topic for one in self.rows.subscriptions}
        self.rows.topics.extend(one for one in saved.topics if not names or one.name in subscribed)
        # In a backup of a cluster with ACLs, a policy had no effect either, and that backup must stay usable.
        if target.has_authorizer and not source.has_authorizer:
            self._refuse_restrictions()
        self.notes += self._notes_on_present(target.aws)
        if names:
            self.notes += self._notes_on_dead_letter_queues(target.aws)

    def _add_queues(
        self, source: pb.ClusterSnapshot, target: pb.ClusterSnapshot, names: Mapping[str, str]
    ) -> set[str]:
        """Return the names of the queues that keep theirs."""
        topics = {one.name: one for one in source.topics}
        not_renamed = set()
        for queue in source.aws.queues:
            key = queue_key(queue.name)
            if key not in topics or (names and key not in names):
                continue
            if names.get(key, key) == key:
                not_renamed.add(queue.name)
            else:
                _rename(queue, names[key])
                if target.has_authorizer and _REDRIVE_POLICY in queue.attributes:
                    del queue.attributes[_REDRIVE_POLICY]
                    self.notes.append(
                        f"the copy {queue.name} gets no {_REDRIVE_POLICY}: set one with SetQueueAttributes"
                    )
            if any(one.log_start_offset < one.high_watermark for one in topics[key].partitions):
                self._filled.add(queue.name)
            self.rows.queues.append(queue)
        return not_renamed

    def _refuse_restrictions(self) -> None:
        rows: list[pb.SqsQueueSnapshot | pb.SnsTopicSnapshot] = [*self.rows.queues, *self.rows.topics]
        for row in rows:
            if restriction := restriction_in(row.attributes.get("Policy", "")):
                raise BackupError(
                    f"the Policy of {row.name} has {restriction}, which Odradek would not enforce:"
                    " remove it and make a new backup, or restore into a cluster without logins and remove it there"
                )

    def _notes_on_present(self, target: pb.AwsSnapshot) -> Iterator[str]:
        topics = {one.name: one for one in target.topics}
        for topic in self.rows.topics:
            own = topics.get(topic.name, topic)
            if own.attributes != topic.attributes or own.tags != topic.tags:
                yield f"the SNS topic {topic.name} exists, and keeps its other attributes or tags"
        subscriptions = {(one.topic, queue_name_of_arn(one.endpoint)): one for one in target.subscriptions}
        for saved in self.rows.subscriptions:
            queue = queue_name_of_arn(saved.endpoint)
            if subscriptions.get((saved.topic, queue), saved).attributes != saved.attributes:
                yield f"the subscription of {queue} to {saved.topic} exists, and keeps its other attributes"

    def _notes_on_dead_letter_queues(self, target: pb.AwsSnapshot) -> Iterator[str]:
        present = {one.name for one in (*target.queues, *self.rows.queues)}
        for queue in self.rows.queues:
            policy = json.loads(queue.attributes.get(_REDRIVE_POLICY, "{}"))
            name = queue_name_of_arn(policy.get("deadLetterTargetArn", ""))
            if name is not None and name not in present:
                yield f"the dead-letter queue of {queue.name} is missing: restore it with --topic {queue_key(name)}"

    def note_ages(self, oldest_waiting_ms: Mapping[str, int]) -> None:
        """Learn when the oldest waiting message of each topic arrived."""
        self._oldest_waiting_ms = oldest_waiting_ms

    def _expiring(self) -> list[pb.SqsQueueSnapshot]:
        return [one for one in self.rows.queues if one.name in self._filled and self._is_expiring(one)]

    def _is_expiring(self, queue: pb.SqsQueueSnapshot) -> bool:
        """Whether its oldest message ends soon, or all have spent half their time since the backup alone."""
        retention_s = int(queue.attributes.get(_RETENTION, _DEFAULT_RETENTION_S))
        return retention_s < 2 * self._age_s or ends_soon(
            self._oldest_ms(queue), 1000 * retention_s, self._now_ms
        )

    def _oldest_ms(self, queue: pb.SqsQueueSnapshot) -> int:
        return self._oldest_waiting_ms.get(queue_key(queue.name), self._now_ms)

    def expiry_warnings(self) -> list[str]:
        names = [one.name for one in self._expiring()]
        if not names:
            return []
        return [f"soon after the restore, {_RETENTION} may delete messages of the SQS queues {few(names)}"]

    def unkeepable_warnings(self) -> list[str]:
        names = [
            one.name
            for one in self._expiring()
            if ends_soon(self._oldest_ms(one), 1000 * _RETENTION_S_MAX, self._now_ms)
        ]
        if not names:
            return []
        return [
            f"the SQS queues {few(names)} have messages that are too old for the longest {_RETENTION}, 14 days"
        ]

    def keep_expired(self) -> list[str]:
        """Give the expiring queues the longest retention, and return what that changes."""
        queues = self._expiring()
        for queue in queues:
            queue.attributes[_RETENTION] = str(_RETENTION_S_MAX)
        if not queues:
            return []
        names = few([one.name for one in queues])
        return [f"the SQS queues {names} get the longest {_RETENTION}, 14 days"]

    async def restore(self, calls: Calls) -> None:
        """Call it when the topics exist, and before their restore ends. Raises OdradekError."""
        request = pb.RestoreAwsRequest()
        size_bytes = 0
        for kind in _KINDS:
            for row in getattr(self.rows, kind):
                if size_bytes >= _BYTES_AT_ONCE:
                    await calls.send(request)
                    request = pb.RestoreAwsRequest()
                    size_bytes = 0
                getattr(request.aws, kind).append(row)
                size_bytes += row.ByteSize()
        if size_bytes:
            await calls.send(request)


def _rename(queue: pb.SqsQueueSnapshot, key: str) -> None:
    name = key.removeprefix(QUEUE_PREFIX)
    if name == key or not is_queue_name(name) or is_fifo_name(name) != is_fifo_name(queue.name):
        suffix = FIFO_SUFFIX if is_fifo_name(queue.name) else ""
        raise BackupError(
            f"{queue_key(queue.name)} is an SQS queue, so its new name must be like {QUEUE_PREFIX}NAME{suffix},"
            " where NAME has only letters, digits, - and _"
        )
    queue.name = name
