import json
import re
from datetime import UTC, datetime

import pytest
from tests.support.processes.terminal import at_terminal
from tests.support.waiting import wait_until

from odradek.client import AccessDeniedError
from odradek.client.cli import exits
from odradek.client.cli.running import report
from odradek.client.sync import Producer, QueueConsumer
from odradek.node.queues.state import key_order

STATES = ("ready", "in_progress", "backing_off", "delayed", "dead")


@pytest.fixture
def described(odradek):
    def describe(name, **awaited):
        """The JSON of a queue, as soon as it has the awaited numbers."""

        def look():
            (found,) = json.loads(odradek("queue", "describe", name, "-o", "json").out)
            return found if awaited.items() <= found.items() else None

        return wait_until(look, 30, lambda: odradek("queue", "describe", name).out)

    return describe


def publish(server, topic, *values, **options):
    with Producer(server) as producer:
        for value in values:
            producer.publish(topic, value, **options)


def kill(server, queue, count, reason="no"):
    with QueueConsumer(server, queue, credit=count) as consumer:
        for _ in range(count):
            consumer.reject(next(consumer), reason)


def test_create_sets_and_changes_settings(odradek, described):
    options = (
        "--bind",
        "order.#",
        "--bind",
        "*.failed",
        "--max-deliveries",
        "20",
        "--backoff",
        "30s",
        "-p",
        "3",
    )
    created = odradek("queue", "create", "audit", "--topic", "happenings", "--backoff-max", "5m", *options)
    assert created.out == "audit: created (topic happenings, dead letters in dlq.audit)\n"
    updated = odradek(
        "queue", "create", "audit", "-t", "happenings", "--lock", "1m", "--no-dead-letters", "-p", "9"
    )
    assert updated.out == "audit: updated (topic happenings, dead letters are dropped)\n"
    assert "change neither it nor its topic" in updated.err
    assert "change neither it nor its topic" in odradek("queue", "create", "audit", "-r", "3").err
    queue = described("audit")
    assert [(one["topic"], sorted(one["bindings"])) for one in queue["topics"]] == [
        ("happenings", ["*.failed", "order.#"])
    ]
    settings = ("max_deliveries", "backoff_ms", "backoff_max_ms", "lock_duration_ms", "dead_letter_topic")
    assert [queue[name] for name in settings] == [20, 30_000, 300_000, 60_000, None]
    assert len(queue["partitions"]) == 3 and "'order.#'" in odradek("queue", "describe", "audit").out
    assert odradek("completion", "words", "--", "queue", "peek", "aud").out == "audit\n"


def test_create_sets_changes_and_removes_limits(odradek, described):
    odradek("queue", "create", "bounded", "--max-length", "100", "--max-bytes", "1.5MiB")
    queue = described("bounded")
    assert (queue["max_length"], queue["max_bytes"], queue["overflow"]) == (100, 1_572_864, "reject-publish")
    odradek("queue", "create", "bounded", "--max-length", "none")
    queue = described("bounded")
    assert (queue["max_length"], queue["max_bytes"]) == (None, 1_572_864)
    assert "odradek.share.max.messages" not in queue["configs"]
    assert "ambiguous" in odradek("queue", "create", "bounded", "--max-length", "0").err
    assert "is not a size" in odradek("queue", "create", "bounded", "--max-bytes", "much").err
    odradek("queue", "create", "bounded", "--max-bytes", "none")
    assert described("bounded")["overflow"] is None


@pytest.mark.ci
def test_a_full_queue_and_a_blocking_key_are_shown(odradek, server, described, monkeypatch):
    monkeypatch.setattr(key_order, "WAITING_MAX", 100)
    odradek("queue", "create", "keyed", "--ordered", "--max-length", "110")
    assert "order:        by key\n" in odradek("queue", "describe", "keyed").out
    with Producer(server) as producer:
        producer.send_many("keyed", [b"v"] * 110, keys=[b"busy\x1b"] * 110)
    with QueueConsumer(server, "keyed", credit=2) as worker:
        worker.receive()
        odradek("queue", "create", "keyed", "--max-length", "109")
        queue = described("keyed", blocked=109, full=True)
        assert queue["ordered"] and queue["partitions"][0]["blocking_key"].startswith("busy")
        text = odradek("queue", "describe", "keyed").out
        assert "109 ready messages, then it refuses publishers" in text and "full:         yes" in text
        assert "by key, with at least 109 messages behind an earlier one" in text
        assert "with the key 'busy\\x1b'" in text
        assert re.search(r"^keyed .* blocked,? ?full$", odradek("queue", "list").out, re.MULTILINE)
    odradek("queue", "create", "keyed", "--unordered", "--max-length", "none")
    assert described("keyed", ordered=False, full=False)["blocked"] == 0


@pytest.mark.ci
def test_a_queue_that_its_retries_have_stopped_is_shown(odradek, server, described):
    limit = "odradek.share.max.open.records=100"
    odradek("queue", "create", "retried", "-p", "1", "--backoff", "1h", "-c", limit)
    with Producer(server) as producer:
        producer.send_many("retried", [b"v"] * 101)
    with QueueConsumer(server, "retried", credit=100) as worker:
        for _ in range(100):
            worker.release(worker.receive())
    (partition,) = described("retried", backing_off=100)["partitions"]
    setting, _, _ = limit.partition("=")
    assert partition["stop"] == {"cause": "retries", "setting": setting, "limit": 100, "partial": False}
    sentence = f"delivers no new messages, because too many wait for a retry ({limit})"
    assert f"stopped:      retried/0 {sentence}" in odradek("queue", "describe", "retried").out
    assert re.search(r"^retried .* stopped$", odradek("queue", "list").out, re.MULTILINE)
    odradek("queue", "purge", "retried", "--yes")


def test_an_ordered_queue_with_several_partitions_gets_a_warning(odradek):
    assert not odradek("queue", "create", "lined", "--ordered").err
    assert "hash keys alike" in odradek("queue", "create", "hashed", "--ordered", "-p", "2").err


@pytest.mark.ci
def test_a_long_backoff_raises_the_longest_one(odradek, described):
    assert "every pause is 30 min" in odradek("queue", "create", "slow", "--backoff", "30m").err
    assert described("slow")["backoff_ms"] == 1_800_000
    assert not odradek("queue", "create", "slow", "--backoff-max", "2h").err
    assert not odradek("config", "set", "group:slow", "odradek.share.backoff.ms=2h").err
    assert "every pause is 2 h" in odradek("config", "set", "group:slow", "odradek.share.backoff.ms=3h").err


@pytest.mark.ci
def test_a_change_of_bindings_drops_nothing_and_says_what_it_adds(odradek, server, described):
    odradek("queue", "create", "routed", "--bind", "a")
    assert "bound to a b c, which adds 0 earlier" in odradek("queue", "bind", "routed", "b", "c").out
    publish(server, "routed", b"1", b"2", route="b")
    for words in (
        ("queue", "unbind", "routed", "b", "--dry-run"),
        ("queue", "create", "routed", "--bind", "a"),
        ("config", "set", "group:routed", "odradek.share.bindings=routed:a"),
    ):
        refused = odradek(*words)
        assert refused.code == exits.FAILED and "would drop 2 waiting" in refused.err
    odradek("queue", "purge", "routed")
    assert odradek("queue", "create", "routed", "--bind", "a").code == exits.OK
    publish(server, "routed", b"3", b"4", route="b")
    assert "every message" in odradek("queue", "unbind", "routed", "a", "--yes").err
    assert described("routed")["ready"] == 0
    assert "would add 2 earlier messages" in odradek("queue", "bind", "routed", "b", "--dry-run").out
    assert "add 2 earlier messages" in odradek("queue", "create", "routed", "--bind", "b").err
    typo = odradek("queue", "unbind", "routed", "typo")
    assert typo.code == exits.NOT_FOUND and "has no binding typo" in typo.err


def test_a_further_topic_is_shown_before_an_existing_queue_gets_it(odradek):
    assert "FURTHER" not in odradek("queue", "create", "twice", "--topic", "first", "--yes").err
    added = odradek("queue", "create", "twice", "--topic", "second", "--yes")
    assert "FURTHER" in added.err and "updated (added topic second" in added.out


def test_the_error_for_a_huge_pattern_has_its_reason(odradek):
    refused = odradek("queue", "create", "wild", "--bind", ".".join("#" * 10_000))
    assert refused.code == exits.FAILED and "a pattern of at most 255 bytes" in refused.err


def test_a_queue_without_a_visible_topic_does_not_look_empty(odradek):
    odradek("queue", "create", "bare")
    odradek("topic", "delete", "bare")
    shown = odradek("queue", "describe", "bare")
    odradek("queue", "delete", "bare")
    assert shown.code == exits.PARTLY and "none that you may describe" in shown.err


@pytest.mark.parametrize("key", ["topic", "name"])
def test_a_refusal_names_a_topic_that_the_user_did_not(capsys, key):
    text = "User:wk lacks READ on this topic"
    assert (
        report(AccessDeniedError("TOPIC_AUTHORIZATION_FAILED", text, metadata={key: "dlq.q"}), "q")
        == exits.DENIED
    )
    assert "lacks READ on topic 'dlq.q'" in capsys.readouterr().err


@pytest.mark.ci
def test_a_new_queue_begins_at_the_end_or_at_the_start(odradek, server, described):
    odradek("topic", "create", "older")
    publish(server, "older", b"before")
    for arguments in ("late", "-t", "older"), ("older", "--from-end"):
        assert re.search(
            "out up to 1 earlier message .*--from-start", odradek("queue", "create", *arguments).err
        )
    odradek("queue", "create", "early", "-t", "older", "--from-start")
    assert (described("late")["ready"], described("early")["ready"]) == (0, 1)


def test_messages_are_counted_and_shown_in_each_state(odradek, server, described):
    odradek("queue", "create", "shown", "-p", "1")
    publish(server, "shown", b"\x1b[2Jdead\n" + b"x" * 100, b"backs off", b"held", key=b"k")
    publish(server, "shown", b"\xff", delay=3600)
    with QueueConsumer(server, "shown", credit=3, client_id="the-worker") as consumer:
        dead, failed, _ = (next(consumer) for _ in range(3))
        consumer.reject(dead, "no \x1b]0;such\x07 user")
        consumer.release(failed, delay=3600)
        queue = described("shown", dead=1)
        text = odradek("queue", "describe", "shown").out
        tables = {
            state: odradek("queue", "peek", "shown", f"--{state.replace('_', '-')}").out
            for state in STATES[1:]
        }
    assert [queue[state] for state in STATES] == [0, 1, 1, 1, 1] and queue["oldest_ready_age_ms"] is None
    assert text.startswith("shown: 0 ready, 1 in progress, 1 backing off, 1 delayed, 1 dead, 1 worker\n")
    assert "next due:" in text and "the-worker" in text
    assert re.search(rf"shown/0@2 .* 1  {queue['workers'][0]['worker']}  held\n", tables["in_progress"])
    assert re.search(r"shown/0@1 .* 1  \S+Z  backs off\n", tables["backing_off"])
    assert re.search(r"shown/0@3 .* 0  \S+Z  0xff\n", tables["delayed"])
    assert tables["dead"].endswith(r"1  no \x1b]0;such\x07 user  \x1b[2Jdead\n" + "x" * 44 + "...\n")
    full = odradek("queue", "peek", "shown", "--dead", "--full").out
    assert full.startswith("shown/0@0  ")
    assert "x" * 100 in full and "key:   k" in full and r"reason: no \x1b" in full and "\x1b" not in full
    (letter,) = json.loads(odradek("queue", "peek", "shown", "--dead", "-o", "json").out)
    assert (letter["offset"], letter["reason"], letter["key"]) == (0, "no \x1b]0;such\x07 user", "k")

    assert described("shown", ready=1)["oldest_ready_age_ms"] > 0
    assert odradek("queue", "peek", "shown").out.endswith("  held\n")
    assert re.search(r"\nshown +1 +0 +1 +1 +1  [\d.]+ m?s +0  shown\s", odradek("queue", "list").out)


@pytest.mark.ci
def test_a_message_for_a_past_time_is_no_older_than_its_record(odradek, server, described):
    odradek("queue", "create", "past")
    publish(server, "past", b"v", deliver_at=datetime(2020, 1, 1, tzinfo=UTC))
    assert described("past", ready=1)["oldest_ready_age_ms"] < 3_600_000
    with QueueConsumer(server, "past") as consumer:
        next(consumer)
    assert described("past", ready=1)["oldest_ready_age_ms"] < 3_600_000


@pytest.mark.ci
def test_redrive_is_for_one_queue_and_tells_what_the_topic_has_lost(odradek, server, described):
    odradek("queue", "create", "failing", "bystander", "-t", "both", "-p", "1")
    publish(server, "both", b"0", b"1", b"2")
    kill(server, "failing", 3)
    described("failing", dead=3)
    odradek("queue", "purge", "bystander")
    assert odradek("queue", "redrive", "failing", "-n", "1").out == "failing: 1 sent back, 2 left\n"
    odradek("topic", "trim-prefix", "both", "-o", "2")
    partly = odradek("queue", "redrive", "failing")
    assert (partly.code, partly.out) == (exits.PARTLY, "failing: 1 sent back\n")
    assert "1 message still dead, and no longer in the topic: --copy" in partly.err
    assert described("bystander")["ready"] == 0
    copied = odradek("queue", "redrive", "failing", "--copy")
    assert (copied.code, copied.out) == (exits.OK, "failing: 1 sent back\n")
    assert (described("failing")["dead"], described("bystander")["ready"]) == (0, 1)


@pytest.mark.ci
def test_describe_says_why_dead_letters_are_stuck(odradek, server, described):
    odradek("queue", "create", "stuck")
    odradek("topic", "delete", "dlq.stuck")
    publish(server, "stuck", b"v")
    kill(server, "stuck", 1)
    wait_until(
        lambda: re.search(r"1 more stuck: .*dlq\.stuck", odradek("queue", "describe", "stuck").out),
        30,
        "a cause",
    )
    redriven = odradek("queue", "redrive", "stuck")
    assert redriven.code == exits.FAILED and "1 more dead letter stuck: the topic dlq.stuck" in redriven.err
    assert odradek("queue", "peek", "stuck", "--dead").err == redriven.err
    odradek("queue", "create", "stuck")
    assert described("stuck", dead=1)["dead_pending"] == 0


@pytest.mark.ci
def test_purge_asks_and_drops_either_waiting_or_dead_messages(odradek, server, described):
    odradek("queue", "create", "purged", "-p", "1")
    publish(server, "purged", b"dead")
    kill(server, "purged", 1)
    publish(server, "purged", b"a", b"b")
    publish(server, "purged", b"c", delay=3600)
    code, printed = at_terminal(server, b"n\n", "queue", "purge", "purged")
    assert code == exits.FAILED and re.search(r"purged +2 +0 +1\nDrop these messages\? \[y/N\]", printed)
    assert odradek("queue", "purge", "purged").out == "purged: 3 purged\n"
    described("purged", ready=0, delayed=0, dead=1)
    dead = odradek("queue", "purge", "purged", "--dead", "--yes")
    assert (dead.out, dead.err.split()) == ("purged: 1 purged\n", ["QUEUE", "DEAD", "purged", "1"])
    assert described("purged")["dead"] == 0


@pytest.mark.ci
def test_a_deleted_queue_leaves_its_topics_and_a_new_one_starts_afresh(odradek, server, described):
    odradek("queue", "create", "gone", "--bind", "never", "--max-deliveries", "2")
    with QueueConsumer(server, "gone") as consumer:
        consumer.joined()
        refused = odradek("queue", "delete", "gone")
    assert refused.code == exits.FAILED and "has workers: stop those" in refused.err
    assert described("gone")["max_deliveries"] == 2
    deleted = odradek("queue", "delete", "gone", "--yes")
    assert deleted.out.endswith("`odradek topic delete`: gone, dlq.gone)\n") and "BACKING OFF" in deleted.err
    assert odradek("queue", "create", "gone").out.startswith("gone: created")
    described("gone", max_deliveries=5, topics=[{"topic": "gone", "bindings": []}])


@pytest.mark.ci
@pytest.mark.parametrize("verb", ["describe", "peek", "purge", "redrive", "delete"])
def test_a_consumer_group_is_no_queue_and_stays(odradek, verb):
    odradek("topic", "create", "read", "--if-not-exists")
    odradek("group", "seek", "readers", "--to", "start", "-t", "read")
    other, missing = odradek("queue", verb, "readers"), odradek("queue", verb, "missing")
    assert other.code == exits.FAILED and "not a queue" in other.err
    assert missing.code == exits.NOT_FOUND and "no queue 'missing'" in missing.err
    assert odradek("group", "describe", "readers").code == exits.OK


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("create", "q", "--backoff", "30"), "write 30s for seconds"),
        (("create", "q", "--backoff", "1h", "--backoff-max", "1m"), "longer than --backoff-max"),
        (("create", "q", "--lock", "99w"), "too long"),
        (("create", "q", "--max-deliveries", "0"), "from 1 to 32767"),
        (("create", "q", "--dead-letter-topic", ""), "is empty"),
        (("redrive", "q", "--limit", "0"), "from 1 to"),
        (("peek", "q", "--dead", "--delayed"), "not allowed with"),
    ],
)
def test_wrong_usage(alone, deaf, arguments, said):
    refused = alone("queue", *arguments, "-s", deaf)
    assert refused.code == exits.USAGE and said in refused.err


@pytest.mark.ci
def test_a_new_queue_says_that_its_options_do_not_change_an_old_topic(odradek):
    options = ("--topic", "parcels", "--topic-config", "retention.ms=-1")
    assert not odradek("queue", "create", "packing", "labels", *options).err
    assert "topic parcels exists" in odradek("queue", "create", "customs", *options).err


@pytest.mark.ci
def test_topic_redrive_points_to_queue_redrive(odradek, server, described):
    odradek("queue", "create", "faxes")
    publish(server, "faxes", b"a")
    kill(server, "faxes", 1)
    described("faxes", dead=1)
    assert "queue 'faxes': use `odradek queue redrive`" in odradek("topic", "redrive", "dlq.faxes").err


def test_a_new_queue_says_how_many_earlier_messages_it_gets(odradek, server):
    odradek("topic", "create", "waiting")
    publish(server, "waiting", b"before")
    assert "gets up to 1 earlier message" in odradek("queue", "create", "waiting").err


@pytest.mark.ci
def test_a_second_topic_is_reported_as_added(odradek):
    create = "queue", "create", "q-both", "--topic"
    assert "q-both: created (topic q-left," in odradek(*create, "q-left").out
    assert "q-both: updated (added topic q-right," in odradek(*create, "q-right").out
    assert "q-both: updated (topic q-right," in odradek(*create, "q-right").out
    odradek("queue", "delete", "q-both", "--yes")
    assert "q-both: created" in odradek(*create, "q-left").out
