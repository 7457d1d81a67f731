"""What each kind of anomaly means, in a sentence for a reader who does not know Jepsen's names.

Decides: words. Does not decide: which kinds are fatal (`checkers.verdict`).
"""

from __future__ import annotations

from typing import Final

MEANINGS: Final = {
    "lost-write": "An acknowledged record is lost: readers saw later offsets of its partition, but not the record.",
    "unseen": "An acknowledged record had not been read by any consumer when the run ended.",
    "unexpected": "A record was read that no producer sent to this partition.",
    "duplicate": "One record is stored at two offsets of a partition.",
    "inconsistent-offsets": "Two different records were read at the same offset of a partition.",
    "G1a": "A record was read although its send had failed.",
    "G1b": "A reader saw only a part of a transaction.",
    "G1c": "Operations depend on each other in a circle: each read what the one before wrote, or wrote after it.",
    "G1c-realtime": "An operation read something that depends on an operation which began only after it had ended.",
    "G1c-process": "A process read something that depends on a later operation of the same process.",
    "realtime-order": "A record has a lower offset than one that was acknowledged or read before it was sent.",
    "G0": "The writes of two transactions are interleaved. Kafka does not isolate them.",
    "G0-same-id": "The writes of two transactions with the same transactional id are interleaved.",
    "precommitted-read": "A transaction read a record that it had sent itself and not yet committed.",
    "int-poll-skip": "One poll returned records of a partition and left out records between them.",
    "int-nonmonotonic-poll": "One poll returned records of a partition in the wrong order.",
    "int-nonmonotonic-send": "One operation sent two records, and the second got the lower offset.",
    "int-send-skip": "A record of another producer lies between two records of one transaction.",
    "poll-skip": "A consumer skipped records between two polls.",
    "nonmonotonic-poll": "A consumer went back to lower offsets between two polls.",
    "nonmonotonic-send": "A producer's later record got a lower offset than its earlier one.",
    "corrupt-record": "A record was read whose content differs from what was sent.",
    "replica-divergence": "Two in-sync replicas hold different bytes at the same offset.",
    "replica-behind": "An in-sync replica ends before records that were acknowledged.",
    "replica-missing-record": "An in-sync replica lacks a record that was acknowledged.",
    "replica-duplicate": "A replica holds one record twice.",
    "replica-gap": "Offsets are missing within a replica.",
    "replica-order": "The offsets of a replica's batches do not increase.",
    "replica-corrupt": "A replica holds bytes that are not a batch, or a batch with a wrong checksum.",
    "replica-torn-tail": "The log of a node that was shut down cleanly ends with an incomplete batch.",
    "replica-sequence": "A producer's sequence numbers are stored twice or out of order.",
    "watermark-regression": "A high watermark is lower than one that a client had seen before.",
    "log-start-regression": "A log start offset is lower than one that a client had seen before.",
    "watermarks-crossed": "A log start offset is above the high watermark that was read with it.",
    "acknowledged-above-watermark": "A record that was acknowledged or read lies above the high watermark.",
    "committed-offset-regression": "A group's committed offset is lower than the last one that was acknowledged.",
    "commit-lost": "An acknowledged commit is lost: the group has the offset of an earlier commit, or none.",
    "committed-offset-invented": "A group has a committed offset that no member committed.",
    "failed-commit-visible": "A group has a committed offset whose commit had failed.",
    "ownership-overlap": "A member's commit for a partition was accepted after another member had been assigned it.",
    "group-skip": "A group committed past records that none of its members had received.",
    "torn-transaction": "One part of a transaction is visible, and another part is not.",
    "aborted-visible": "A record of a transaction that failed was read.",
    "hanging-transaction": "A last stable offset stays below the high watermark after all transactions have timed out.",
    "consumed-twice": "Two committed transactions of one group consumed the same record.",
    "consumed-never": "The committed transactions of a group left out a record and consumed later ones.",
    "compaction-lost-value": "Compaction removed the latest value of a key.",
    "compaction-resurrection": "A deleted key shows an older value again.",
    "compaction-order": "The offsets of a compacted log do not increase.",
    "compaction-changed-record": "Compaction changed the record at an offset.",
    "compaction-invented": "A compacted log holds a value that was never written.",
    "compaction-tombstone-gone-early": "Compaction removed a tombstone before its retention time was over.",
    "nonlinearizable-metadata": "No order of the changes to a topic explains all their results.",
    "stale-metadata-refusal": "A change to a topic was rejected because of a state that was already out of date.",
    "topic-id-reused": "Two topics were created with the same id.",
    "stale-metadata-read-from-the-future": "A node described a state of a topic that no request had asked for yet.",
    "nonmonotonic-metadata-read": "A node described an older state of a topic than it had described before.",
    "access-granted": "A wrong or old password logged in, or a user without ACLs was served.",
    "access-refused": "A right password was called wrong, or a request that the ACLs permit was denied.",
    "unrecovered": "A partition acknowledged nothing more after a fault was healed.",
    "no-convergence": "Replicas were not in sync, or had no leader, long after the faults were healed.",
    "no-final-reads": "A reader could not read all partitions to their end after the faults were healed.",
    "server-crash": "A node logged an unhandled exception or a failed assertion.",
    "server-ended": "A node exited although no fault stopped it, or did not exit on SIGTERM.",
    "gave-up": "A checker reached no result within its limits, or lacked the data for one.",
    "realtime-lag": "How far a consumer was behind the records that were known to exist.",
    "consume-counts": "A consumer received a record more than once within one subscription.",
}


def meaning_of(kind: str) -> str:
    """Empty for a kind without an entry; variants of a cycle (G1c-realtime, ...) share that of their cycle."""
    return MEANINGS.get(kind) or MEANINGS.get(kind.partition("-")[0], "")
