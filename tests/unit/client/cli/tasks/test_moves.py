"""Cluster tasks while somebody else changes the cluster."""

import asyncio
from argparse import Namespace
from unittest.mock import AsyncMock, patch

import pytest
from tests.support.waiting import until
from tests.unit.node.api.grpc.cluster import ThreeNodes

from odradek.client.admin import Admin
from odradek.client.cli.exits import CommandError
from odradek.client.cli.tasks import decommission, moves, spreading, throttle
from odradek.client.descriptions import ConfigChange, ConfigResource, LogDir
from odradek.client.records import TopicPartition

OPTIONS = Namespace(throttle=1024, output="table")


@pytest.fixture
async def cluster():
    async with ThreeNodes() as cluster, Admin(cluster.servers[1].grpc_address) as cluster.admin:
        yield cluster


async def planned(cluster, *new):
    """A topic with one replica on node 1, and a task that moves it."""
    topic = await cluster.topic([1])
    survey = await moves.look_at(cluster.admin)
    return topic, moves.ClusterTask(survey, {one: new for one in survey.partitions if one.topic == topic}, [])


def replicas(cluster, topic):
    return cluster.clients[1].node.image.partition(topic, 0).replicas


@pytest.mark.ci
async def test_a_stale_plan_changes_nothing(cluster, monkeypatch):
    admin = cluster.admin
    topic, task = await planned(cluster, 2)
    await admin.delete_topic(topic)
    await moves.carry_out(OPTIONS, admin, task)
    await cluster.clients[1].ask("CreateTopic", name=topic, assignments=[{"node_ids": [1]}])
    with pytest.raises(CommandError, match="changed after the plan"):
        await moves.carry_out(OPTIONS, admin, task)
    assert replicas(cluster, topic) == (1,)

    topic, task = await planned(cluster, 2)
    await admin.alter_reassignments({TopicPartition(topic, 0): [1, 2, 3]})
    await cluster.everywhere(lambda node: not node.image.partition(topic, 0).is_reassigning)
    with pytest.raises(CommandError, match="changed after the plan"):
        await moves.carry_out(OPTIONS, admin, task)
    assert not [
        one async for one in admin.list_configs(ConfigResource.cluster(), [throttle.THROTTLE]) if one.value
    ]

    async def too_early(admin, survey, plan):
        return plan

    monkeypatch.setattr(moves, "_still_valid", too_early)
    with pytest.raises(CommandError, match="would change from 3 to 1"):
        await moves.carry_out(OPTIONS, admin, task)
    assert replicas(cluster, topic) == (1, 2, 3)


async def test_the_result_is_looked_at(cluster, monkeypatch):
    admin = cluster.admin
    absent = 3 if cluster.clients[1].node.controller.active_controller_id != 3 else 2
    topic, task = await planned(cluster, 1, absent)
    await cluster.stop(absent)
    monkeypatch.setattr(moves, "_sizes", AsyncMock(return_value={}))  # it would wait for the stopped node
    moving = asyncio.create_task(moves.carry_out(OPTIONS, admin, task))
    await until(lambda: replicas(cluster, topic) == (1, absent))
    await admin.alter_reassignments({TopicPartition(topic, 0): None})
    with pytest.raises(CommandError, match="was cancelled"):
        await moving
    with pytest.raises(CommandError, match="another number of replicas"):
        await spreading._check_count(admin, topic, 2)

    monkeypatch.setattr(decommission, "_REFUSAL_S", 0)
    with pytest.raises(CommandError, match=f"node 1 has got replicas of {topic}/0"):
        await decommission._stop(admin, 1, {1})


@pytest.mark.ci
async def test_the_throttle_of_the_operator_outlasts_tasks(cluster, caplog):
    admin, resource = cluster.admin, ConfigResource.cluster()

    async def settings():
        return {one.name: one.value async for one in admin.list_configs(resource) if "throttle" in one.name}

    assert await throttle.usual_rate(admin, [1, 2, 3]) == throttle.DEFAULT_RATE
    await admin.update_configs(resource, [ConfigChange(throttle.THROTTLE, 5000)])
    for rates in ([5000], [7000], [0], [7000, 0, 9000], [7000, 5000]):
        for rate in rates:  # all but the last are interrupted
            await throttle.set_throttle(admin, rate)
            assert None not in (await settings()).values()  # or backups lack it, and kafka-configs 3 fails
            assert await throttle.usual_rate(admin, []) == 5000
            with patch.object(throttle, "_has_moves", return_value=True):
                assert await throttle.usual_rate(admin, []) == rate
        await throttle.reset_throttle(admin)
        assert await settings() == {throttle.THROTTLE: "5000"}

    await throttle.set_throttle(admin, 7000)
    await admin.update_configs(resource, [ConfigChange(throttle.THROTTLE, 8000)])
    await moves.carry_out(OPTIONS, admin, (await planned(cluster, 2))[1])
    assert await settings() == {throttle.THROTTLE: "8000"}
    assert "not a known setting" not in caplog.text


@pytest.mark.ci
async def test_a_plan_that_does_not_fit_is_refused(cluster, monkeypatch, capsys):
    _, task = await planned(cluster, 2)
    large = next(iter(task.plan))._replace(size_bytes=500)
    task = moves.ClusterTask(task.survey._replace(leaders={large: 1}), {large: (2,)}, [])
    options = Namespace(**vars(OPTIONS), dry_run=False, yes=True, ignore_space=False)
    monkeypatch.setattr(moves, "show", lambda *_: None)
    assert await moves.agree(options, cluster.admin, task)

    async def small(node):
        yield LogDir("/data", 1000, 400)

    monkeypatch.setattr(cluster.admin, "list_log_dirs", small)
    with pytest.raises(CommandError, match="node 2 would get 500 B, and has room for 350 B"):
        await moves.agree(options, cluster.admin, task)
    options.ignore_space = True
    assert await moves.agree(options, cluster.admin, task)
    assert "has room for" in capsys.readouterr().err
