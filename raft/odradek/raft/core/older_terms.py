"""The answer to a message of an older term: the present term.

A leader of an older term gets one too. With pre-vote and leases, a node whose term ran ahead could otherwise neither
join the group nor end the older term.
"""

from odradek.raft.core.messages import (
    FromLeader,
    HeartbeatResponse,
    Message,
    PreVoteRequest,
    PreVoteResponse,
    ReadIndexRejected,
    ReadIndexRequest,
    VoteRequest,
    VoteResponse,
)


def answer_to_older_term(message: Message, term: int) -> Message | None:
    """Tells the sender of a request that the present `term` is newer; None to an answer."""
    sender, to = message.to, message.sender
    if isinstance(message, FromLeader):
        return HeartbeatResponse(sender, to, term)
    if isinstance(message, PreVoteRequest):
        return PreVoteResponse(sender, to, term, False)
    if isinstance(message, VoteRequest):
        return VoteResponse(sender, to, term, False)
    if isinstance(message, ReadIndexRequest):
        return ReadIndexRejected(sender, to, term, message.read_id)
    return None
