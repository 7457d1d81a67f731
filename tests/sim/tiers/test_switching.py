"""A topic gets tiered storage only if it can have it, and if all brokers can use the same store."""

import pytest
from tests.sim.tiers.staged import TIERED, TieredStage, WatchedBucket

from odradek.proto.kafka.errors import ErrorCode

URL = "odradek.remote.storage.url"


def refusal(stage, configs=(), name="t"):
    """Return the message with which the creation of a tiered topic is refused, or None."""
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1}
    topic["configs"] = [{"name": key, "value": str(value)} for key, value in (TIERED | dict(configs)).items()]
    (answer,) = stage.ask("CREATE_TOPICS", topics=[topic], timeout_ms=20_000).topics
    assert answer.error_code in (ErrorCode.NONE, ErrorCode.INVALID_CONFIG), answer
    return answer.error_message


def change_refusal(stage, configs):
    changes = [
        {"name": key, "value": value, "config_operation": int(value is None)}
        for key, value in configs.items()
    ]
    resources = [{"resource_type": 2, "resource_name": "t", "configs": changes}]
    return stage.ask("INCREMENTAL_ALTER_CONFIGS", resources=resources).responses[0].error_message


def test_configs_that_do_not_go_with_tiers_are_named():
    refused = [
        ({"cleanup.policy": "compact,delete"}, "cleanup.policy=compact"),
        ({"odradek.queue.enable": "true"}, "a queue's topic"),
        ({"errors.deadletterqueue.group.enable": "true"}, "a dead-letter topic"),
        ({"retention.ms": "10", "local.retention.ms": "11"}, "local.retention.ms=11 exceeds retention.ms"),
        ({"retention.bytes": "10", "local.retention.bytes": "-1"}, "local.retention.bytes=-1 exceeds"),
        ({"remote.log.copy.disable": "true"}, "local.retention.bytes must be -2 or equal retention.bytes"),
    ]
    with TieredStage() as stage:
        stage.create_tiered("t")
        for configs, cause in refused:
            assert cause in refusal(stage, configs, "other")
            assert cause in change_refusal(stage, configs)
        for value in "false", None:
            assert "remote.log.delete.on.disable=true" in change_refusal(
                stage, {"remote.storage.enable": value}
            )


def test_a_later_default_of_compaction_does_not_reach_a_tiered_topic():
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.configure("BROKER", "", {"log.cleanup.policy": "compact"})
        stage.fill("t", 22)
        stage.wait(6)
        assert stage.tier("t").end_offset == 20
        assert stage.read_from("t", 0) == list(range(22))


@pytest.mark.parametrize(
    ("url", "cause"),
    [("", f"node 2: it was started without {URL}"), ("s3://other", "but node 2 has s3://other")],
)
def test_each_broker_needs_the_same_url(url, cause):
    stage = TieredStage(brokers=2)
    stage.cluster.settings_of[2][URL] = url
    with stage:
        assert cause in refusal(stage)
        stage.create("t")
        assert cause in change_refusal(stage, {"remote.storage.enable": "true"})
        assert not stage.bucket.objects


@pytest.mark.ci
@pytest.mark.parametrize("url", ["", "s3://other"])
def test_objects_that_stay_in_a_former_store_are_named(url, caplog):
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.fill("t", 6)
        stage.ask("DELETE_TOPICS", topics=[{"name": "t"}], timeout_ms=3000)
        stage.restart()
        assert "still has deleted records" not in caplog.text
        stage.cluster.settings_of[1][URL] = url
        stage.restart()
        assert "s3://bucket still has deleted records" in caplog.text
        assert f"folders {stage.topic_ids['t'].hex()} there" in caplog.text


def test_a_local_retention_without_tiers_gets_a_warning(caplog):
    with TieredStage() as stage:
        stage.create_tiered("t")
        stage.create("unset", {"local.retention.ms": -2})
        assert "has no effect" not in caplog.text
        stage.create("forgotten", {"local.retention.ms": 1000})
        assert "local.retention.ms has no effect without remote.storage.enable=true" in caplog.text


def test_a_folder_that_the_brokers_do_not_share_is_refused():
    with TieredStage(brokers=2) as stage:
        stage.stop(stage.other)
        assert "node 2 is down" in refusal(stage)
        stage.cluster.bucket = WatchedBucket()
        stage.start(stage.other)
        assert "lacks what node 2 has written" in refusal(stage)


@pytest.mark.parametrize(
    ("outage", "cause"),
    [({"is_away": True}, "the bucket is away"), ({"hanging": ""}, "has not answered within 4 s")],
)
def test_only_the_first_topic_needs_the_store(outage, cause):
    with TieredStage() as stage:
        vars(stage.bucket).update(outage)
        assert cause in refusal(stage)
        vars(stage.bucket).update(is_away=False, hanging=None)
        assert refusal(stage) is None
        assert not stage.bucket.objects
        vars(stage.bucket).update(outage)
        assert refusal(stage, name="second") is None


@pytest.mark.parametrize("is_away", [False, True])
def test_a_broker_that_cannot_read_its_bucket_says_so_at_its_start(caplog, is_away):
    stage = TieredStage()
    stage.bucket.is_away = is_away
    with stage:
        assert ("tiered storage cannot use s3://bucket: the bucket is away" in caplog.text) == is_away
        assert ("tiered storage" in caplog.text) == is_away
