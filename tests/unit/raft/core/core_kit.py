"""Makes one Raft core in a given state, and collects what it wants written and sent."""

from random import Random

from odradek.raft.core.config import RaftConfig
from odradek.raft.core.log_view import LogView
from odradek.raft.core.messages import PreVoteResponse, VoteResponse
from odradek.raft.core.raft import Raft
from odradek.raft.core.types import NO_NODE, NORMAL, Entry, HardState, Role

CONFIG = RaftConfig(election_timeout_ms=1000, heartbeat_interval_ms=100)


def entries(*terms):
    return [Entry(term, NORMAL, b"x") for term in terms]


def node(terms=(), *, term=1, vote=NO_NODE, voters=3, damaged=False):
    state = HardState(term, vote, 0, damaged)
    return Raft(1, range(1, voters + 1), CONFIG, Random(1), LogView(0, 0, entries(*terms)), state, None, 0)


def role(raft):
    return raft.role


def take(raft, now_ms=0, *, durable=True):
    """Everything the core wants done; its writes are confirmed at once unless told otherwise."""
    taken = []
    while (ready := raft.ready()) is not None:
        taken.append(ready)
        if durable:
            raft.on_durable(ready.number, now_ms)
    return taken


def now(readies):
    return [message for ready in readies for message in ready.messages_now]


def after(readies):
    return [message for ready in readies for message in ready.messages_after_durable]


def leader(terms=(), voters=3, term=2):
    """A leader of `term`, with the empty entry of its term last."""
    raft = node(terms, voters=voters, term=term - 1)
    raft.on_timer(5000)
    for voter in range(2, voters + 1):
        raft.step(PreVoteResponse(voter, 1, term, True), 5000)
    take(raft, 5000)
    for voter in range(2, voters + 1):
        raft.step(VoteResponse(voter, 1, term, True), 5000)
    take(raft, 5000)
    assert role(raft) == Role.LEADER and raft.term == term
    return raft
