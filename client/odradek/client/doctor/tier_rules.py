"""The rules of `diagnosis` about tiered storage. `odradek topic describe` uses their wording too."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from odradek.client.doctor.disk_rules import has_little_space
from odradek.client.doctor.facts import DoctorFinding, Facts, command_for
from odradek.client.text.quantities import format_duration_ms, format_size
from odradek.client.text.wording import counted, few, printable
from odradek.client.tiers import PartitionTiers, UnreadableRange
from odradek.proto import unreadable

#: The age of a closed segment from which its wait for the upload is reported.
LONG_WAIT_MS: Final = 15 * 60_000
#: The same after a failed upload, and while a disk is nearly full, for which the uploads are the likely cause.
_URGENT_WAIT_MS: Final = 10_000
_RANGES_MAX: Final = 3
_MANY_OBJECTS: Final = 10_000
_SMALL_OBJECT_BYTES: Final = 512 * 1024
_MANUAL: Final = "docs/operate/tiered-storage.md"
_PUT_BACK: Final = "Put the objects back if the store has earlier versions."
#: The advice for objects that still have their records.
_REMEDIES: Final = {
    unreadable.ARCHIVED: (
        "Restore the archived objects, as with `aws s3api restore-object`, and copy each onto itself in a storage"
        " class that can be read. Remove the rule of the bucket that archives them."
    ),
    unreadable.DENIED: (
        "Check the bucket's policy, and that the nodes may use the objects' encryption key. The log of the"
        " partition's leader has the store's error."
    ),
    unreadable.FAILING: (
        "Check the store's disks and its log, since it answers other requests. The log of the partition's leader"
        " has the store's error, if there was one."
    ),
}


def tier_findings(facts: Facts) -> Iterator[DoctorFinding | None]:
    """Yield the findings, and None where the work may pause."""
    names = {one.producer_id: one.transactional_id for one in facts.transactions}
    waiting: dict[tuple[str, str], list[PartitionTiers]] = defaultdict(list)
    kept_whole: dict[str, None] = {}
    small_objects: Counter[str] = Counter()
    lacks_room = _lacks_room(facts)
    for one in facts.tiers:
        yield None
        if one.unreadable:
            yield _unreadable(one)
        wait_ms_max = _URGENT_WAIT_MS if lacks_room or one.upload_error else LONG_WAIT_MS
        if (one.waiting_ms or 0) > wait_ms_max:
            waiting[_cause_and_advice(one, names)].append(one)
        if one.frees_no_disk:
            kept_whole[one.topic] = None
        if one.remote_bytes < one.object_count * _SMALL_OBJECT_BYTES:
            small_objects[one.topic] += one.object_count
    for (cause, advice), some in waiting.items():
        yield _waiting(some, cause, advice)
    if kept_whole:
        yield _frees_no_disk(list(kept_whole))
    for topic, count in small_objects.items():
        if count >= _MANY_OBJECTS:
            yield _many_small_objects(topic, count)
    yield from _store_errors(facts)


def _lacks_room(facts: Facts) -> bool:
    """Whether a disk is nearly full. It may be a follower's, which is freed only by its leaders' uploads."""
    refuses_writes = any(node.unwritable for node in facts.storage)
    return refuses_writes or any(has_little_space(log_dir) for _, log_dir in facts.log_dirs)


def describe_unreadable(lost: UnreadableRange) -> str:
    offsets = f"offsets {lost.start_offset} to {lost.end_offset - 1}"
    if not lost.object_name:
        return f"{offsets} (in neither tier)"
    return f"{offsets} (object {lost.object_name}: {lost.reason})"


def _unreadable(tiers: PartitionTiers) -> DoctorFinding:
    name = f"{tiers.topic}/{tiers.partition}"
    ranges = ", ".join(map(describe_unreadable, tiers.unreadable[:_RANGES_MAX]))
    if (more := len(tiers.unreadable) - _RANGES_MAX) > 0:
        ranges += f", and {counted(more, 'further range')}"
    end = tiers.unreadable[-1].end_offset
    trim = command_for(f"topic trim-prefix -p {tiers.partition} -o {end}", tiers.topic, "TOPIC")
    restore = f"`odradek backup restore LOCATION --topic={tiers.topic} --as NEW_TOPIC`"
    remedies = dict.fromkeys(_REMEDIES.get(one.reason, _PUT_BACK) for one in tiers.unreadable)
    is_lost = _PUT_BACK in remedies
    advice = (
        f"{' '.join(remedies)} Otherwise get the records from a backup: {restore}."
        f" To give up all records before offset {end}, also the readable ones: {trim}."
        f" See {_MANUAL}#if-an-object-is-lost."
    )
    if tiers.local_start_offset is not None and tiers.local_start_offset <= tiers.unreadable[0].start_offset:
        verb = "has lost" if is_lost else "does not return"
        problem = f"The store {verb} records of {name} that are still on its disks: {ranges}."
        advice = f"Raise the local retention, so that they stay there, and make a backup. {advice}"
    else:
        state = "are lost" if is_lost else "cannot be read"
        problem = f"Consumers of {name} stop at records that {state}: {ranges}."
    return DoctorFinding("critical", "tiers", name, problem, advice, "OdradekTieredRecordsLost")


def _cause_and_advice(tiers: PartitionTiers, transactional_ids: Mapping[int, str]) -> tuple[str, str]:
    producer_id = tiers.transaction_producer_id
    if producer_id is not None and producer_id in transactional_ids:
        transactional_id = transactional_ids[producer_id]
        abort = command_for("transaction abort", transactional_id, "ID")
        cause = f"Transaction {printable(transactional_id)} is open, and holds up the uploads"
        return cause, f"If its producer is gone, {abort} ends it."
    if tiers.transaction_offset is not None:
        producer = "" if producer_id is None else f" of producer {producer_id}"
        advice = (
            "Look for it with `odradek transaction list`, as a user who may describe it. If no coordinator knows it,"
            " use Kafka's kafka-transactions.sh find-hanging."
        )
        return f"An open transaction{producer} holds up the uploads", advice
    if tiers.upload_error:
        advice = "Check the store, its keys, and the network to it. The nodes try again by themselves."
        return "An upload has failed", advice
    advice = (
        "The store hangs or is too slow, unless the topic has just got tiered storage and is catching up."
        " `odradek topic describe TOPIC` shows whether the waiting bytes shrink."
    )
    return "No upload has failed", advice


def _waiting(some: Sequence[PartitionTiers], cause: str, advice: str) -> DoctorFinding:
    oldest = max(some, key=lambda one: one.waiting_ms or 0)
    size = format_size(sum(one.waiting_bytes or 0 for one in some))
    problem = (
        f"{size} of {counted(len(some), 'partition')} wait for their upload, the oldest segment for"
        f" {format_duration_ms(oldest.waiting_ms or 0)}, and cannot leave the disks. {cause}"
    )
    if oldest.upload_error and oldest.transaction_offset is None:
        problem += f": {printable(oldest.upload_error).rstrip('.')}"
    subject = few([f"{one.topic}/{one.partition}" for one in some])
    return DoctorFinding("warning", "tiers", subject, f"{problem}.", advice, "OdradekUploadsWait")


def _frees_no_disk(topics: Sequence[str]) -> DoctorFinding:
    who = f"Topic {topics[0]} has" if len(topics) == 1 else f"{len(topics)} topics have"
    return DoctorFinding(
        "note", "tiers", few(topics),
        f"{who} tiered storage, but no local retention below the total one: uploads free no disk space"
        " until a disk runs short.",
        "Set one, as in `odradek config set topic:TOPIC local.retention.ms=1d`.",
    )  # fmt: skip


def _many_small_objects(topic: str, count: int) -> DoctorFinding:
    problem = (
        f"Topic {topic} has {count:,} small objects in the store. Each takes memory on every node, and costs"
        " its readers two requests."
    )
    advice = (
        "Raise the topic's local retention, segment.ms or segment.bytes. Each of them closes segments, and each"
        " segment becomes an object."
    )
    return DoctorFinding("note", "tiers", topic, problem, advice)


def _store_errors(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.storage:
        if node.read_error:
            yield DoctorFinding(
                "warning", "store", f"node {node.node_id}",
                f"Node {node.node_id} cannot read from the store: {printable(node.read_error).rstrip('.')}.",
                "Check the node's keys, its endpoint or mount, and its network to the store. Meanwhile it reads through"
                " other nodes. If they cannot reach the store either, consumers of old records wait."
                f" See {_MANUAL}#while-the-store-is-away, or #if-a-node-has-the-wrong-store for a missing mark.",
                "OdradekStoreReadsFail",
            )  # fmt: skip
        if node.deletion_error:
            yield DoctorFinding(
                "warning", "store", f"node {node.node_id}",
                f"Node {node.node_id} cannot delete the objects of expired or deleted records from the store:"
                f" {printable(node.deletion_error).rstrip('.')}.",
                "Check that the store is reachable, and that the node's keys may delete there. It tries again by"
                " itself.",
            )  # fmt: skip
