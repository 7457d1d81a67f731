import json

import pytest

from odradek.client.cli import exits
from odradek.client.cli.commands.config import parse_resource


def test_resources():
    assert parse_resource("topic:a:b") == ("topic", "a:b")
    assert parse_resource("node:3") == parse_resource("broker:3") == ("node", "3")
    assert parse_resource("cluster") == ("node", "")
    for wrong in ("", "orders", "topic:", "node:x", "group:", "loggers:x"):
        with pytest.raises(ValueError, match="write topic:NAME"):
            parse_resource(wrong)


def test_a_setting_without_effect_is_accepted_with_a_warning(odradek):
    for command in (
        "topic create ignoring --config preallocate=true",
        "topic alter-config ignoring --set remote.copy.lag.ms=5d",
        "config set topic:ignoring retention.ms=5d preallocate=true",
        "config set cluster num.io.threads=4 log.retention.ms=5d --dry-run",
    ):
        done = odradek(*command.split())
        assert (done.code, done.err.count("warning"), "Has no effect" in done.err) == (exits.OK, 1, True), (
            done
        )


def test_settings_of_a_topic(odradek):
    odradek("topic", "create", "conf", "--if-not-exists")
    assert odradek("config", "set", "topic:conf", "retention.ms=5000", "--dry-run").code == exits.OK
    assert "5000" not in odradek("config", "list", "topic:conf", "--changed").out
    assert odradek("config", "set", "topic:conf", "retention.ms=5000").code == exits.OK
    assert odradek("config", "get", "topic:conf", "retention.ms").out == "5000\n"
    rows = json.loads(odradek("config", "list", "topic:conf", "--changed", "-o", "json").out)
    assert [(row["name"], row["source"]) for row in rows] == [("retention.ms", "topic")]
    assert odradek("config", "delete", "topic:conf", "retention.ms").code == exits.OK
    assert odradek("config", "get", "topic:conf", "retention.ms", "nope").code == exits.PARTLY
    assert odradek("config", "get", "topic:conf", "nope").code == exits.NOT_FOUND
    wrong = odradek("config", "set", "topic:conf", "min.insync.replicas=few")
    assert wrong.code == exits.FAILED and "expected a whole number" in wrong.err
    assert odradek("config", "list", "topic:ghost").code == exits.NOT_FOUND


def test_values_with_units(odradek):
    def values():
        listed = odradek("config", "get", "topic:units", "retention.ms", "retention.bytes", "-o", "json")
        return [int(row["value"]) for row in json.loads(listed.out)]

    odradek("topic", "create", "units", "-c", "retention.ms=7d", "-c", "retention.bytes=10GiB")
    assert values() == [604_800_000, 10 << 30]
    odradek("topic", "alter-config", "units", "--set", "retention.ms=2w")
    odradek("config", "set", "topic:units", "retention.bytes=1TB")
    assert values() == [1_209_600_000, 10**12]
    assert (
        odradek("config", "set", "topic:units", "retention.bytes=1GB", "retention.ms=1M").code == exits.USAGE
    )
    assert values() == [1_209_600_000, 10**12]


@pytest.mark.ci
@pytest.mark.parametrize("resource", ["cluster", "node:1"])
def test_only_a_setting_that_exists_is_reported_as_reset(odradek, resource):
    assert odradek("config", "delete", resource, "log.retention.ms").code == exits.OK
    wrong = odradek("config", "delete", resource, "retention.ms")
    assert (wrong.code, wrong.out) == (exits.NOT_FOUND, "") and "no setting retention.ms" in wrong.err


def test_settings_of_nodes(odradek):
    assert "DOCUMENTATION" in odradek("config", "list", "node:1", "--docs").out
    assert odradek("config", "get", "cluster", "no.such").code == exits.NOT_FOUND


def test_settings_of_a_group_that_does_not_exist_yet(odradek):
    session = "consumer.session.timeout.ms"
    assert odradek("config", "set", "group:later", f"{session}=50000").code == exits.OK
    rows = json.loads(odradek("config", "list", "group:later", "--changed", "-o", "json").out)
    assert [(row["name"], row["value"], row["source"]) for row in rows] == [(session, "50000", "group")]
    wrong = odradek("config", "set", "group:later", f"{session}=5")
    assert wrong.code == exits.FAILED and "below group.consumer.min.session.timeout.ms" in wrong.err
    deleted = odradek("config", "delete", "group:later", session, "session.timeout.ms")
    assert deleted.code == exits.PARTLY and f"{session}: reset" in deleted.out
    assert "there is no setting session.timeout.ms" in deleted.err
    assert odradek("config", "get", "group:later", session).out == "45000\n"


def test_log_levels(odradek):
    logger = "odradek.node.replication"
    before = odradek("config", "get", "loggers:1", logger).out
    assert odradek("config", "set", "loggers:1", f"{logger}=FATAL").code == exits.OK
    assert odradek("config", "get", "loggers:1", logger).out == "FATAL\n" != before
    assert odradek("config", "delete", "loggers:1", logger).code == exits.OK
    assert odradek("config", "get", "loggers:1", logger).out == before
    assert odradek("config", "set", "loggers:9", f"{logger}=INFO").code == exits.NOT_FOUND


def test_a_subscription_to_client_metrics_is_set_and_removed(odradek):
    assert odradek("config", "set", "client-metrics:all", "metrics=*", "interval.ms=30s").code == 0
    assert "30000" in odradek("config", "get", "client-metrics:all", "interval.ms").out
    assert odradek("config", "delete", "client-metrics:all", "metrics", "interval.ms").code == 0


@pytest.mark.parametrize(
    ("resource", "name", "advice"),
    [
        ("cluster", "retention.ms", "set log.retention.ms "),
        ("node:1", "segment.ms", "set log.roll.ms "),
        ("cluster", "odradek.queue.max.delay.ms", "set it on each topic"),
        ("cluster", "consumer.session.timeout.ms", "set group.consumer.session.timeout.ms "),
        ("cluster", "odradek.share.backoff.ms", "set it on each group"),
        ("cluster", "log.retension.ms", "did you mean log.retention.ms?"),
        ("cluster", "log.retention.hours", "set log.retention.ms"),
        ("topic:orders", "log.retention.ms", "set retention.ms"),
    ],
)
def test_a_setting_in_the_wrong_place_is_refused_with_the_right_name(odradek, resource, name, advice):
    before = odradek("config", "list", "cluster").out
    done = odradek("config", "set", resource, f"{name}=30d", "message.max.bytes=2MiB")
    assert done.code != exits.OK and advice in done.err and not done.out
    assert odradek("config", "list", "cluster").out == before


@pytest.mark.ci
def test_a_name_that_may_be_a_tools_is_stored_with_a_warning_each_time(odradek):
    for _ in range(2):
        done = odradek("config", "set", "cluster", "zzz.ms=1d")
        assert done.code == exits.OK and "zzz.ms has no effect" in done.err
    assert odradek("config", "delete", "cluster", "zzz.ms").code == exits.OK


def test_a_setting_of_a_listener_gets_no_warning(odradek):
    done = odradek("config", "set", "node:1", "listener.name.plaintext.max.connections=99", "--dry-run")
    assert (done.code, done.err) == (exits.OK, "")
