"""A one-sentence explanation of each kind of anomaly, for readers who do not know Jepsen's names."""

from __future__ import annotations

from typing import Final

from odradek.jepsen.checkers.liveness import LIMIT_S

MEANINGS: Final = {
    "lost-write": "An acknowledged record is lost: readers saw later offsets of its partition, but not the record.",
    "unseen": "An acknowledged record had not been read by any consumer when the run ended.",
    "unexpected": "A record was read that no producer sent to this partition.",
    "duplicate": "One record is stored at two offsets of a partition.",
    "inconsistent-offsets": "Two different records were read at the same offset of a partition.",
    "G1a": "A record was read although its send had failed.",
    "G1b": "A reader saw only a part of a transaction.",
    "G1c": (
        "Operations depend on each other in a circle: for example, each of two transactions read a"
        " record that the other wrote."
    ),
    "G1c-realtime": (
        "A client read a record from the future: the record resulted from an operation that began after the read ended."
    ),
    "G1c-process": (
        "A client read a record before that same client had begun the operation that caused the"
        " record, which is impossible in a correct run."
    ),
    "realtime-order": "Record B was sent after record A had been acknowledged or read, yet B has the lower offset.",
    "G0": "The records of two transactions are interleaved in the log, which Kafka also allows.",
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
    "replica-behind": "The log of an in-sync replica is too short to contain all acknowledged records.",
    "replica-missing-record": "An in-sync replica lacks a record that was acknowledged.",
    "replica-duplicate": "A replica holds one record twice.",
    "replica-gap": "Offsets are missing within a replica.",
    "replica-order": "The offsets of a replica's batches do not increase.",
    "replica-corrupt": "A replica holds bytes that are not a batch, or a batch with a wrong checksum.",
    "replica-torn-tail": "The log of a node that was shut down cleanly ends with an incomplete batch.",
    "replica-sequence": (
        "The numbers that an idempotent producer gave its batches repeat or are out of order in a replica."
    ),
    "watermark-regression": (
        "The offset up to which consumers may read a partition moved backward, although it must only rise."
    ),
    "log-start-regression": "The offset of a partition's oldest record moved backward, although it must only rise.",
    "watermarks-crossed": (
        "A partition appeared to start after its end: its log start offset was above its high watermark."
    ),
    "acknowledged-above-watermark": (
        "A node reported that a partition's readable records end before a record that was already"
        " acknowledged or read."
    ),
    "committed-offset-regression": "A group's committed offset is lower than the last one that was acknowledged.",
    "commit-lost": (
        "The cluster confirmed that it had saved a group's offset, but later reported an older"
        " offset or none."
    ),
    "committed-offset-invented": "A group has a committed offset that no member committed.",
    "failed-commit-visible": "A group's offset was saved, although the consumer was told that the commit had failed.",
    "ownership-overlap": (
        "A group member could still commit an offset for a partition that had moved to another member."
    ),
    "group-skip": "A group committed an offset that skips records which none of its members had received.",
    "torn-transaction": "Only some of a transaction's writes took effect, although all or none must.",
    "aborted-visible": "A record of a transaction that failed was read.",
    "hanging-transaction": "A partition still has an open transaction after all transactions have timed out.",
    "consumed-twice": "Two committed transactions of one group consumed the same record.",
    "consumed-never": (
        "A group that processes records in transactions skipped one record, but processed later records."
    ),
    "compaction-lost-value": "Compaction removed the latest value of a key.",
    "compaction-resurrection": (
        "A key was deleted from a compacted topic, but a reader later got one of the key's old values."
    ),
    "compaction-order": "The offsets of a compacted log do not increase.",
    "compaction-changed-record": "Compaction changed the record at an offset.",
    "compaction-invented": "A compacted log holds a value that was never written.",
    "compaction-tombstone-gone-early": (
        "Compaction removed a tombstone before the topic's `delete.retention.ms` had passed, so"
        " readers could miss the deletion."
    ),
    "nonlinearizable-metadata": (
        "Concurrent requests to change a topic got contradictory results: no order of running the"
        " requests one at a time would give those results."
    ),
    "stale-metadata-refusal": (
        "A node rejected a change to a topic based on outdated metadata, such as by claiming"
        " that a deleted topic exists."
    ),
    "topic-id-reused": "Two topics were created with the same id.",
    "stale-metadata-read-from-the-future": (
        "A node showed a change to a topic before any client had requested that change."
    ),
    "nonmonotonic-metadata-read": "A node described an older state of a topic than it had described before.",
    "share-lost": "A record left its queue without being accepted or dead-lettered.",
    "share-delivered-again": (
        "A queue redelivered a record after confirming that it was accepted or rejected,"
        " although nobody asked for a retry."
    ),
    "share-held-twice": "A record went to a second worker while it was still reserved for the first worker.",
    "share-false-confirmation": (
        "A queue let a worker report a record as done or failed, although that worker did not"
        " hold the record at the time."
    ),
    "share-delivery-count": (
        "A queue miscounted how often it had delivered a record, or delivered it more often than allowed."
    ),
    "share-early": "A delayed record was delivered before its scheduled time, according to every node's clock.",
    "share-early-retry": "A failed record was redelivered before its retry delay had passed.",
    "share-expired-delivered": "A record was delivered after it had expired by every node's clock.",
    "share-uncommitted": (
        "A queue set to read only committed records delivered a record of an aborted or open transaction."
    ),
    "share-unbound": (
        "A queue received a record whose route (a label such as order.paid) matches none of the"
        " queue's bindings."
    ),
    "share-unexpected": "A delivered record or a dead letter differs from the record that was written at its offset.",
    "share-letter-missing": (
        "A queue gave up on a record, but wrote no dead letter with the correct failure"
        " reason and number of deliveries."
    ),
    "share-letter-wrong": (
        "A queue wrote a dead letter for a record that had not failed, or the dead letter lacks"
        " the record's value or headers."
    ),
    "share-removed-early": (
        "A topic deleted a record too early. For a delayed record, the retention time must count"
        " from the scheduled delivery."
    ),
    "share-removed-unfinished": "A record was deleted because of its age, although a queue had not finished it.",
    "share-arrival": (
        "The arrival time that the node stored for a record is before the record was sent, or"
        " after it was acknowledged."
    ),
    "share-false-change": (
        "A queue let a client cancel a record that was not waiting for delivery, or treat a"
        " record as a dead letter although the queue had not given up on it."
    ),
    "share-counts": (
        "A queue reported wrong numbers of messages, or a wrong offset for its oldest unfinished message."
    ),
    "share-overlap": "An ordered queue delivered a record before an earlier record with the same key had ended.",
    "share-inversion": "An ordered queue delivered a record after a later record with the same key.",
    "share-priority": "A record was delivered while one of a higher priority waited in its partition.",
    "share-unfair": (
        "A queue delivered many records of one tenant (customer) in a row while another tenant's records waited."
    ),
    "share-stuck": "A queue still had unfinished records at the end of the test, although all faults had ended.",
    "share-unexplained": "A queue handled a record in a way that breaks several of the other `share-` rules at once.",
    "amqp-lost": (
        "A message that the node had confirmed as stored vanished, although no consumer acknowledged or rejected it."
    ),
    "amqp-letter-missing": (
        "A consumer rejected a stored message, but the message never reached the dead-letter queue."
    ),
    "amqp-unexpected": "A queue delivered a message that was not routed to it, or a dead letter that nobody rejected.",
    "amqp-unmarked": (
        "A queue delivered a message again, without the flag that tells the consumer it is a redelivery."
    ),
    "amqp-vanished": (
        "A queue or exchange (message router) that should survive restarts was missing, or a"
        " node unsubscribed a consumer."
    ),
    "amqp-stuck": "A queue delivered nothing within 10 s of the last fault's end.",
    "sqs-lost": (
        "An SQS message that was confirmed or delivered vanished, although no consumer deleted it"
        " and it did not reach the dead-letter queue."
    ),
    "sqs-early": "An SQS message was delivered before its delay or its visibility timeout had ended.",
    "sqs-undeleted": "An SQS message was delivered to a receive that began after its delete was confirmed.",
    "sqs-order": "A FIFO queue delivered a message before an earlier one of the same message group.",
    "sqs-overlap": "A FIFO queue delivered a message while another receive had an earlier one of the same group.",
    "sqs-duplicate": (
        "An SQS queue stored a message twice within the deduplication interval, or delivered it"
        " twice with the same receive count."
    ),
    "sqs-handle": "A node refused a receipt handle although the message was still in flight.",
    "sqs-redrive": "An SQS message went to the dead-letter queue before or after its `maxReceiveCount` was used up.",
    "sqs-unexpected": "An SQS queue delivered a message that was not sent to it, or whose body had changed.",
    "sqs-refused": "A node blamed the client for a valid request to SQS or SNS, as if a queue or topic did not exist.",
    "sqs-stuck": "An SQS queue delivered nothing within 10 s of the last fault's end.",
    "access-granted": (
        "A wrong or outdated password was accepted, or a request succeeded although its user had"
        " no permissions."
    ),
    "access-refused": "A correct password was rejected, or a request that the ACLs permit was denied.",
    "unrecovered": "A partition acknowledged no write within 10 s after the last fault ended.",
    "stalled": (
        "While only one node or one link was sick, a partition, group or queue did not serve the writers or readers"
        f" of some protocol for more than {LIMIT_S} s."
    ),
    "no-convergence": (
        "Long after all faults had ended, a partition still had no leader, or had replicas that"
        " were not in sync."
    ),
    "no-final-reads": "A reader could not read all partitions to their end after all faults had ended.",
    "server-crash": "A node logged an unhandled exception or a failed assertion.",
    "server-ended": "A node exited although no fault stopped it, or did not exit on SIGTERM.",
    "gave-up": (
        "A check could not decide whether the cluster behaved correctly, for example because"
        " there were too many possible orders of events to try."
    ),
    "realtime-lag": "How far a consumer was behind the records that were known to exist.",
    "consume-counts": "A consumer received the same record more than once during one subscription to the topic.",
    "amqp-duplicate": "An AMQP consumer received a message that a consumer had already acknowledged or rejected.",
}


def meaning_of(kind: str) -> str:
    """Return the explanation of a kind, or "". A cycle's variant without its own (G0-realtime) gets the cycle's."""
    return MEANINGS.get(kind) or MEANINGS.get(kind.partition("-")[0], "")
