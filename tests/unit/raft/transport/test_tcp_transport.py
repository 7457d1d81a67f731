"""Nodes that speak over real sockets: found, heard, lost and found again; and those who do not belong together."""

import asyncio
import gc
import logging
import signal
import sys
from dataclasses import replace

import pytest
import uvloop
from tests.support.in_process.raft_transports import LIMITS, LOOPBACK, Node, Record, addresses, connect
from tests.support.waiting import until
from tests.unit.raft.raft_cluster import SETTINGS, Journal, new_disk

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.messages import Heartbeat, SnapshotChunk
from odradek.raft.core.quorum import Configuration
from odradek.raft.host import RaftHost
from odradek.raft.ports import NotLeaderError
from odradek.raft.transport.handshake import History
from odradek.raft.transport.tcp_transport import TcpTransport

HOUR_MS = 3_600_000
PATIENT = replace(LIMITS, retry_first_ms=HOUR_MS, retry_max_ms=HOUR_MS)
PEER_PROGRAM = """
import asyncio, sys
from odradek.raft.transport.tcp_transport import TcpTransport
from tests.support.in_process.raft_transports import connect
async def main(mine, other):
    peers = {1: ("127.0.0.1", other), 2: ("127.0.0.1", mine)}
    transport = TcpTransport(2, lambda: "abc", peers, print, lambda peer: None, lambda peer: None)
    server = await connect(transport, peers[2])
    await asyncio.Event().wait()
asyncio.run(main(int(sys.argv[1]), int(sys.argv[2])))
"""


async def test_messages_arrive_in_order_with_their_envelope(pair):
    one, two = pair
    for term in range(1, 500):
        one.say(2, term)
    two.say(1, 7)
    await two.record.until(lambda: len(two.terms()) == 499)
    await one.record.until(lambda: one.terms())
    assert two.terms() == list(range(1, 500))
    assert two.record.messages[0] == (0, Heartbeat(1, 2, 1, 0))
    assert one.terms() == [7]


async def test_a_large_snapshot_chunk_passes(pair):
    one, two = pair
    chunk = SnapshotChunk(1, 2, 3, 4, 3, Configuration(frozenset({1, 2})), 2**40, 2**39, bytes(8 * 2**20))
    one.transport.send(2, [(5, chunk)])
    await two.record.until(lambda: two.record.messages)
    assert two.record.messages == [(5, chunk)]


async def test_what_is_too_large_is_lost_alone(pair, caplog):
    one, two = pair
    size = one.transport.limits.message_bytes_max
    chunk = SnapshotChunk(1, 2, 3, 4, 3, Configuration(frozenset({1, 2})), size, 0, bytes(size))
    one.transport.send(2, [(5, chunk)])
    one.say(2, 1)
    await two.record.until(lambda: two.record.messages)
    assert two.terms() == [1]
    assert "exceeds the limit" in caplog.text
    assert one.record.events == ["found 2"]


async def test_a_stopped_peer_is_lost_and_found_again(peers):
    async with Node(1, peers) as one:
        for life in (1, 2):
            async with Node(2, peers) as two:
                await one.record.heard("found 2", life)
                await two.record.heard("found 1")
                one.say(2, life)
                await two.hears(life)
            await one.record.heard("lost 2", life)
            assert one.transport.connected == ()
            one.say(2, 99)  # has no way now, and raises nothing
    assert one.record.events == ["found 2", "lost 2"] * 2


async def test_what_was_said_before_the_peer_was_there_is_heard(peers):
    async with Node(1, peers, limits=replace(LIMITS, queue_age_ms_max=HOUR_MS)) as one, Node(2, peers) as two:
        one.say(2, 5)
        await two.hears(5)


async def test_what_was_said_long_before_is_not(peers):
    async with Node(1, peers, limits=replace(LIMITS, queue_age_ms_max=1)) as one:
        one.say(2, 5)
        await asyncio.sleep(0.02)
        async with Node(2, peers) as two:
            await one.record.heard("found 2")
            one.say(2, 6)
            await two.hears(6)
            assert two.terms() == [6]


async def test_a_peer_that_comes_late_is_dialled_when_it_calls(peers):
    async with Node(1, peers, limits=PATIENT) as one, Node(2, peers) as two:
        await two.record.heard("found 1")
        await one.record.heard("found 2")


@pytest.mark.ci
@pytest.mark.timeout(30)
@pytest.mark.parametrize("end", [signal.SIGKILL, signal.SIGSTOP])
async def test_a_process_that_is_killed_or_frozen_is_lost(end, peers):
    """Frozen: its kernel still takes every packet, so that only the missing answer to a ping tells."""
    command = [sys.executable, "-c", PEER_PROGRAM, str(peers[2][1]), str(peers[1][1])]
    async with Node(1, peers, limits=replace(LIMITS, keepalive_ms=100, keepalive_timeout_ms=500)) as one:
        process = await asyncio.create_subprocess_exec(*command)
        try:
            await one.record.heard("found 2")
            process.send_signal(end)
            await one.record.heard("lost 2")
        finally:
            if process.returncode is None:
                process.kill()
            await process.wait()


async def test_a_peer_that_accepts_and_says_nothing_is_never_found():
    accepted = asyncio.Event()
    server = await asyncio.start_server(lambda reader, writer: accepted.set(), LOOPBACK, 0)
    peers = addresses(1, 3) | {2: (LOOPBACK, int(server.sockets[0].getsockname()[1]))}
    async with Node(1, peers) as one, Node(3, peers):
        await accepted.wait()
        one.say(2, 1)
        await one.record.heard("found 3")
        assert one.record.events == ["found 3"]
    server.close()


async def test_a_peer_without_messages_stays_connected():
    limits = replace(LIMITS, keepalive_ms=5, keepalive_timeout_ms=2_000)
    peers = addresses(1, 2)
    async with Node(1, peers, limits=limits) as one, Node(2, peers, limits=limits):
        await one.record.heard("found 2")
        connection = one.transport._links[2]._connection
        heard_s = connection._alive_s
        await until(lambda: connection._alive_s > heard_s)
        assert one.record.events == ["found 2"]


# -- peers that come and go


async def test_the_first_peers_of_a_node_on_its_own(peers):
    record = Record()
    alone = TcpTransport(1, lambda: "", {}, record.on_batch, record.on_lost, record.on_found)
    server = await connect(alone, peers[1])
    async with Node(2, peers) as two:
        alone.set_peers(peers)
        await record.heard("found 2")
        await two.record.heard("found 1")
        server.close()
        await alone.stop()
        await two.record.heard("lost 1")


async def test_a_peer_that_is_taken_off_the_list_is_lost_on_both_sides(pair):
    one, two = pair
    one.transport.set_peers({})
    assert one.record.events == ["found 2", "lost 2"], "at once"
    two.say(1, 1)
    await two.record.heard("lost 1")
    assert one.terms() == []


async def test_a_peer_that_moved_is_found_where_it_says_that_it_listens(peers):
    moved = peers | {2: addresses(2)[2]}
    async with Node(1, peers, limits=PATIENT) as one:
        for setting in (peers, moved, peers):
            async with Node(2, setting) as two:
                await two.record.heard("found 1")
                await one.record.until(lambda: one.transport.connected == (2,))
                assert one.transport.address_of(2) == setting[2]
                one.say(2, 1)
                await two.hears(1)
            await one.record.until(lambda: one.transport.connected == ())


async def test_two_peers_that_both_move_find_each_other_at_the_former_address():
    """Node 1 has moved and node 2 has not, so that neither listens where the other one's setting says."""
    before, after = addresses(1, 2), addresses(1, 2)
    moved, waiting = Node(1, after), Node(2, before)
    moved.transport.former_peers = before
    async with waiting, moved:
        await moved.record.heard("found 2")
        await waiting.record.heard("found 1")


async def test_another_cluster_that_is_not_founded_yet_is_not_met_at_a_former_address():
    before, after = addresses(2), addresses(1, 2, 3)
    one = Node(1, after)
    one.transport.former_peers = before
    stranger = Node(2, before | {1: addresses(1)[1]}, cluster_id="")
    async with one, stranger, Node(3, after):
        await one.record.heard("found 3")
        await stranger.shakes_hands(5)
        assert one.record.events == ["found 3"]


# -- those who do not belong together


async def test_another_cluster_is_refused_once_in_words_and_taken_in_when_that_is_repaired(caplog):
    peers = addresses(1, 2, 3)
    async with Node(1, peers) as one, Node(2, peers, cluster_id="xyz") as two, Node(3, peers) as three:
        await one.record.heard("found 3")
        one.say(2, 1)
        two.say(1, 1)
        await _lines(caplog, "rejects the connection of this node", 4)
        await two.shakes_hands(20)
        assert one.record.events == ["found 3"] and two.record.events == []
        lines = [
            line for line in caplog.messages if "node 2 belongs to cluster xyz, node 1 to cluster abc" in line
        ]
        assert sorted(line.partition(":")[0].split()[0] for line in lines) == ["a", "node"], lines
        two.cluster_id = "abc"
        await one.record.heard("found 2")
        await two.record.heard("found 3")
        await three.record.heard("found 2")


async def test_a_node_that_goes_on_without_others_is_joined_by_empty_nodes_only():
    peers = addresses(1, 2, 3)
    forced, given_up, empty = (Node(node_id, peers) for node_id in peers)
    stored = list[str]()
    forced.transport.history = History("1111")
    given_up.transport.history = History(give_up=given_up.record.note)
    empty.transport.history = History(is_blank=lambda: True, store=stored.append)
    async with given_up, empty:
        await given_up.record.heard("found 3")
        await empty.record.heard("found 2")
        async with forced:
            await forced.record.heard("found 3")
            await empty.record.heard("found 1")
            await given_up.record.heard("lost 3")
            await given_up.record.until(
                lambda: any(
                    "start node 2 with empty directories" in event for event in given_up.record.events
                )
            )
            assert (stored, empty.transport.history.ids) == (["1111"], "1111")
            assert "found 2" not in forced.record.events and "found 1" not in given_up.record.events


async def test_a_node_that_goes_on_alone_tells_those_that_it_gave_up(peers):
    alone, given_up = Node(1, {1: peers[1]}), Node(2, peers)
    alone.transport.history = History("1111")
    given_up.transport.history = History(give_up=given_up.record.note)
    async with alone, given_up:
        await given_up.record.until(lambda: given_up.record.events)
    assert "start node 2 with empty directories" in given_up.record.events[0]


async def test_of_two_processes_with_one_id_the_one_at_the_address_is_heard(caplog, peers):
    elsewhere = peers | {2: addresses(2)[2]}
    async with Node(1, peers) as one, Node(2, peers) as real:
        await one.record.heard("found 2")
        await real.record.heard("found 1")
        async with Node(2, elsewhere) as impostor:
            await _lines(caplog, "node.id=2 is set on two nodes", 2)
            impostor.say(1, 66)
        await one.record.heard("found 2", 2)  # it was asked once more who lives there
        await real.record.until(lambda: "found 1" in real.record.events)
        real.say(1, 7)
        await one.record.until(lambda: 7 in one.terms())
        assert 66 not in one.terms()


async def test_a_process_with_the_id_of_one_that_comes_later_is_heard_until_then():
    peers = addresses(1, 2, 3)
    elsewhere = peers | {2: peers[3]}
    async with Node(1, peers) as one, Node(2, elsewhere) as impostor:
        await impostor.record.heard("found 1")
        impostor.say(1, 66)
        await one.hears(66)
        async with Node(2, peers) as real:
            await impostor.record.heard("lost 1")
            await real.record.heard("found 1")
            one.say(2, 7)
            await real.hears(7)


async def test_nothing_is_left_behind(caplog, peers):
    """What is collected later must not complain: of tasks whose outcome nobody took, of servers on a closed loop."""
    for _ in range(3):
        async with Node(1, peers) as one, Node(2, peers) as two:
            await one.record.heard("found 2")
            await two.record.heard("found 1")
    gc.collect()
    assert [record.getMessage() for record in caplog.records if record.name == "asyncio"] == []


async def _lines(caplog, words, count):
    """Until so many log lines hold the words."""
    arrived = asyncio.Event()

    class Bell(logging.Handler):
        def emit(self, record):
            arrived.set()

    bell = Bell()
    logging.getLogger("odradek.raft").addHandler(bell)
    try:
        while sum(words in line for line in caplog.messages) < count:
            arrived.clear()
            await arrived.wait()
    finally:
        logging.getLogger("odradek.raft").removeHandler(bell)


# -- consensus over it


class Told(Journal):
    """A machine that can be waited for."""

    def __init__(self, record):
        super().__init__()
        self._record = record

    def apply(self, index, data):
        super().apply(index, data)
        self._record.note("applied")

    async def ends_with(self, data):
        await self._record.until(lambda: self.items[-1:] == [data])


#: A leader is to be one still when it is asked, also where this process has to wait for a processor.
STEADY = replace(SETTINGS, raft=RaftConfig(election_timeout_ms=2_000))


class Member:
    """A consensus node with its transport; the disk outlives it."""

    def __init__(self, node_id, peers, disk):
        self.record = Record()
        self.machine = Told(self.record)
        self.peers, self.node_id = peers, node_id
        self.transport = TcpTransport(
            node_id, lambda: "abc", peers, self._receive, self._lost, self.record.on_found, LIMITS
        )
        self.host = RaftHost(node_id, disk, "data/raft", transport=self.transport, settings=STEADY)

    def _receive(self, batch):
        self.host.receive(batch)

    def _lost(self, peer):
        self.host.on_peer_lost(peer)
        self.record.on_lost(peer)

    async def start(self):
        await self.host.start()
        self.groups = [self.host.open_group(group, list(self.peers), self.machine) for group in (0, 1)]
        self._server = await connect(self.transport, self.peers[self.node_id])

    async def stop(self):
        self._server.close()
        await self.transport.stop()
        await self.host.stop()


async def _leader(members):
    waiting = {
        asyncio.ensure_future(member.groups[0].wait_until_leader()): node_id
        for node_id, member in members.items()
    }
    done, others = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
    for other in others:
        other.cancel()
    return waiting[done.pop()]


@pytest.mark.parametrize("loop_kind", ["asyncio", "uvloop"])
def test_three_hosts_agree_lose_their_leader_and_heal(loop_kind):
    loop = asyncio.new_event_loop() if loop_kind == "asyncio" else uvloop.new_event_loop()
    try:
        loop.run_until_complete(_three_hosts())
    finally:
        loop.close()


async def _three_hosts():
    peers = addresses(1, 2, 3)
    disks = {node_id: new_disk() for node_id in peers}
    members = {node_id: Member(node_id, peers, disks[node_id]) for node_id in peers}
    await asyncio.gather(*(member.start() for member in members.values()))
    first = await _leader(members)
    await members[first].groups[0].propose_many([b"%d" % number for number in range(100)])

    gone = members.pop(first)
    await gone.stop()
    for member in members.values():
        await member.record.heard(f"lost {first}")
    second = await _leader(members)
    assert second != first
    await members[second].groups[0].propose(b"without you")

    members[first] = Member(first, peers, disks[first])
    await members[first].start()
    await members[first].record.heard(f"found {second}")
    await _propose(members, b"together")
    expected = [*(b"%d" % number for number in range(100)), b"without you"]
    for member in members.values():
        await member.machine.ends_with(b"together")
    for member in members.values():
        assert member.machine.items[:101] == expected
        await member.stop()


async def _propose(members, data):
    """By whoever leads: the leader may change while the third node comes back."""
    while True:
        try:
            await members[await _leader(members)].groups[0].propose(data)
            return
        except NotLeaderError:
            continue
