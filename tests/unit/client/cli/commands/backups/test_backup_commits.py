"""What a restored cluster answers to a producer that repeats a commit."""

import time

import pytest
from confluent_kafka import Producer
from tests.support.clients.repeated_commits import DONE, LOST, UNKNOWN, commit_again, committer

from odradek.client.backup.saving import create
from odradek.client.filling import commits
from odradek.testing import BrokerThread


@pytest.fixture
def source():
    with BrokerThread(grpc=True) as broker:
        broker.create_topic("results")
        yield broker


@pytest.fixture
def target():
    with BrokerThread(grpc=True) as broker:
        yield broker


@pytest.fixture
def backup(alone, tmp_path):
    def run(verb, broker, *more):
        done = alone("backup", verb, str(tmp_path / "backups"), "-s", broker.grpc_servers, *more)
        assert done.code == 0, done.err
        return done

    return run


def write(broker, name, topics=("results",), *, commits=True):
    settings = {
        "bootstrap.servers": broker.bootstrap_servers,
        "transactional.id": name,
        "retry.backoff.ms": 5,
    }
    producer = Producer(settings)
    producer.list_topics(timeout=10)
    producer.init_transactions(10)
    producer.begin_transaction()
    for topic in topics:
        producer.list_topics(topic, 10)
        producer.produce(topic, b"result")
    assert not producer.flush(10)
    if commits:
        producer.commit_transaction(10)
    return committer(broker.bootstrap_servers, name)


def answers(broker, *committers):
    return [commit_again(broker.bootstrap_servers, one) for one in committers]


@pytest.mark.ci
def test_only_commits_of_the_backup_are_done_also_after_a_second_move(source, target, backup, monkeypatch):
    monkeypatch.setattr(commits, "COMMITS_AT_ONCE", 1)
    saved = write(source, "a"), write(source, "b"), write(source, "open", commits=False)
    backup("create", source)
    later = write(source, "later"), write(source, "a")
    backup("restore", target)
    assert answers(target, *saved, *later) == [DONE, DONE, LOST, LOST, LOST]
    own = write(target, "a")
    backup("create", target, "--take-over")
    with BrokerThread(grpc=True) as third:
        backup("restore", third)
        assert answers(third, *saved, *later, own) == [DONE, DONE, LOST, LOST, LOST, DONE]


@pytest.mark.ci
def test_a_restore_to_an_earlier_time_takes_commits_back(source, target, backup):
    early = write(source, "early")
    time.sleep(0.005)
    until = str(round(time.time() * 1000))
    time.sleep(0.005)
    late = write(source, "late")
    backup("create", source)
    backup("restore", target)
    assert answers(target, early, late) == [DONE, DONE]
    with target.admin() as admin:
        admin.delete_topic("results")
    backup("restore", target, "--until", until)
    assert answers(target, early, late) == [DONE, LOST]


@pytest.mark.ci
def test_no_commit_is_done_if_records_are_left_out(source, target, backup):
    source.create_topic("other")
    old = write(source, "sink")
    backup("create", source)
    backup("restore", target, "--topic", "results", "--as", "beside")
    assert answers(target, old) == [UNKNOWN]
    backup("restore", target, "--topic", "results")
    assert answers(target, old) == [DONE]
    both = write(source, "both", ["results", "other"])
    backup("create", source)
    backup("restore", target, "--topic", "other")
    assert answers(target, both) == [LOST]


@pytest.mark.ci
def test_no_commit_of_a_partial_backup_is_done(source, target, backup, alone, tmp_path, monkeypatch):
    async def with_offline_topic(calls, snapshot, *_):
        snapshot.offline_topics.add(name="other", topic_id=bytes(16))
        return snapshot

    old = write(source, "sink")
    monkeypatch.setattr(create, "_usable", with_offline_topic)
    for verb, broker in ("create", source), ("restore", target):
        alone("backup", verb, str(tmp_path / "backups"), "-s", broker.grpc_servers)
    assert answers(target, old) == [LOST]


@pytest.mark.ci
def test_a_topic_comes_back_to_its_own_cluster_without_commits(source, backup):
    source.create_topic("other")
    old = write(source, "sink")
    backup("create", source)
    with source.admin() as admin:
        admin.delete_topic("other")
    backup("restore", source, "--topic", "other")
    assert answers(source, old, old._replace(transactional_id="unknown")) == [DONE, UNKNOWN]
