"""Which further processes `odradek cluster decommission` can remove from hosts that stay."""

import pytest

from odradek.client.cli.exits import CommandError
from odradek.client.cli.tasks import decommission
from odradek.client.cli.tasks.moves import ClusterTask, Survey, agree
from odradek.client.cli.tasks.planner import BrokerState, Placement, plan_replica_count

BROKERS = [BrokerState(host + step, "", host) for host in (1, 2) for step in (0, 1000, 2000)]
SURVEY = Survey(nodes={}, brokers=BROKERS, partitions=[], leaders={}, topic_ids={})


def test_each_host_restarts_with_the_processes_that_it_keeps():
    restarts = decommission._restarts(SURVEY, {1001, 2001, 2002})
    assert restarts == ["node 1 with --processes 1", "node 2 with --processes 2"]


def test_a_process_cannot_leave_before_a_higher_one():
    with pytest.raises(CommandError, match="also name node 2002"):
        decommission._restarts(SURVEY, {2001, 1002})


@pytest.mark.parametrize(
    ("leaving", "down", "advice"),
    [
        ({1001, 2001}, {2, 1002, 2002}, "2"),
        ({2001}, {2002}, "2001 2002"),
        ({1, 1001, 2001}, {2, 1002, 2002}, "1 2"),
    ],
)
def test_the_advice_for_a_lost_node_names_either_hosts_or_processes(leaving, down, advice):
    brokers = [one._replace(is_alive=one.node_id not in down) for one in BROKERS]
    brokers += [BrokerState(3, "", 3)]
    partition = Placement("t", 0, (2001, 2002), (2001, 2002), 0)
    survey = SURVEY._replace(brokers=brokers, partitions=[partition])
    with pytest.raises(CommandError, match=f"`odradek cluster decommission {advice}`"):
        decommission._moves(survey, leaving)


@pytest.mark.parametrize("followers", [[2, 1002], [2002]], ids=str)
async def test_another_task_that_a_lost_host_blocks_advises_to_remove_that_host(followers):
    brokers = [one._replace(is_alive=one.host != 2) for one in BROKERS]
    brokers += [BrokerState(3, "", 3)]
    partitions = [Placement("t", number, (1, node), (1, node), 0) for number, node in enumerate(followers)]
    survey = SURVEY._replace(brokers=brokers, partitions=partitions, leaders=dict.fromkeys(partitions, 1))
    task = ClusterTask(survey, plan_replica_count(brokers, partitions, "t", 3), [])
    with pytest.raises(CommandError, match="`odradek cluster decommission 2` first"):
        await agree(None, None, task)
