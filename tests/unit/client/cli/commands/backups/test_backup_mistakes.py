"""`odradek backup` at an odd moment, as another user, or with a location that is mistyped or shared."""

import os

import pytest

from odradek.client.cli import exits
from odradek.common.object_store.opening import open_store
from odradek.testing import BrokerThread

THROTTLE = "odradek.reassignment.throttled.rate"


@pytest.fixture
def brokers():
    with BrokerThread(grpc=True) as first, BrokerThread(grpc=True) as second:
        yield first, second


@pytest.fixture
def run(alone):
    def run(broker, *lines, code=0):
        for line in lines:
            done = alone(*line.split(), "-s", broker.grpc_servers)
            assert done.code == code, done.err
        return done

    return run


@pytest.mark.ci
@pytest.mark.parametrize("of_operator", [0, 7777])
def test_a_backup_during_a_task_has_the_operators_throttle(run, brokers, tmp_path, of_operator):
    old, new = brokers
    note = f"odradek.task.throttle.1000.replaces.{of_operator}"
    run(old, f"config set cluster {THROTTLE}=1000 {note}=1", f"backup create {tmp_path}")
    listed = run(new, f"backup restore {tmp_path}", "config list cluster").out
    found = [line.split()[:2] for line in listed.splitlines() if "throttle" in line]
    assert found == ([[THROTTLE, "7777"]] if of_operator else [])


@pytest.mark.ci
def test_a_topic_does_not_come_from_another_cluster_that_shares_the_location(run, brokers, tmp_path):
    production, staging = brokers
    save, restore = f"backup create {tmp_path}", f"backup restore {tmp_path} --topic orders"
    run(production, "topic create orders", save, "topic delete orders")
    run(staging, restore, f"{save} --take-over")
    own, other = sorted(one.stem for one in tmp_path.glob("backups/*.backup"))
    assert f"--backup {own}" in run(production, restore, code=exits.FAILED).err
    run(production, f"{restore} --backup {other}")


@pytest.mark.parametrize("location", ["s3:bucket/a", "s3:https://host/a", '"s3://bucket"', " s3://bucket"])
def test_a_mistyped_bucket_is_not_taken_for_a_folder(location):
    with pytest.raises(ValueError, match="neither a folder"):
        open_store(location)


@pytest.mark.parametrize("location", ["./s3:bucket", "s3", "backup-08:00"])
def test_a_folder_may_have_a_colon(location):
    assert open_store(location).sizes("backups") == {}


@pytest.mark.ci
def test_a_backup_among_those_of_another_user_warns(run, brokers, tmp_path, monkeypatch):
    assert not run(brokers[0], f"backup create {tmp_path}").err
    (first,) = tmp_path.glob("backups/*")
    stat = type(first).stat

    def of_other_user(path, **more):
        found = stat(path, **more)
        return os.stat_result((*found[:4], 4321, *found[5:])) if path == first else found

    monkeypatch.setattr(type(first), "stat", of_other_user)
    assert f"chown -R 4321 {tmp_path}" in run(brokers[0], f"backup create {tmp_path}").err
    assert not run(brokers[0], f"backup create {tmp_path}").err
