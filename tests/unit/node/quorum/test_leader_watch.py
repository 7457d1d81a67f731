from odradek.node.quorum.leader_watch import LeaderWatch
from odradek.raft.core.messages import Heartbeat, PreVoteRequest


async def test_the_leader_is_who_sends_heartbeats():
    watch = LeaderWatch()
    watch.on_batch([(0, PreVoteRequest(2, 1, 7, 5, 6))])
    assert await watch.leader(0) is None
    watch.on_batch([(0, Heartbeat(3, 1, 7, 5)), (1, Heartbeat(2, 1, 7, 5))])
    assert await watch.leader(60) == 3
