"""Who is let in, and which of two processes with one id."""

from random import Random

import pytest

from odradek.raft.transport.handshake import (
    PROTOCOL_VERSION,
    SUSPECTS_MAX,
    Handshake,
    HandshakeRefusal,
    HandshakeRequest,
    History,
    founded_alone,
)

HERE = 1
PEERS = {1: ("one", 9093), 2: ("two", 9093), 3: ("three", 9093)}
OLD, NEW, OTHER = 100, 200, 300
ORIGINAL = History()


def handshake():
    return Handshake(HERE, PEERS)


def request(node_id=2, cluster_id="abc", incarnation=OLD, to=HERE, version=PROTOCOL_VERSION):
    return HandshakeRequest(version, cluster_id, node_id, incarnation, to)


@pytest.mark.parametrize(("theirs", "ours"), [("", "abc"), ("", "")])
def test_a_cluster_that_is_not_founded_yet_is_no_reason(theirs, ours):
    assert handshake().check(request(cluster_id=theirs), ours, ORIGINAL) is None


def test_a_node_without_a_cluster_joins_who_answers_at_its_own_setting():
    """The caller may look for a node of its cluster that had this address before."""
    judge = handshake()
    refusal = judge.check(request(cluster_id="abc"), "", ORIGINAL)
    assert (
        refusal is not None and refusal.is_passing and "cannot reach node 2 at two:9093" in refusal.sentence
    )
    judge.on_link_up(2, OLD)
    assert judge.check(request(cluster_id="abc", incarnation=OLD), "", ORIGINAL) is None


@pytest.mark.parametrize(
    ("stranger", "sentence"),
    [
        (request(cluster_id="xyz"), "node 2 belongs to cluster xyz, node 1 to cluster abc"),
        (
            request(node_id=HERE),
            "node.id=1 is set on two nodes: give each node its own",
        ),
        (request(node_id=4), "controller.quorum.voters of node 1 does not name node 4"),
        (
            request(to=3),
            "node 2 expects node 3 at the address of node 1: correct the addresses in controller.quorum.voters",
        ),
        (
            request(version=PROTOCOL_VERSION + 1),
            "node 2 uses version 2 of the Raft protocol, node 1 uses version 1",
        ),
    ],
    ids=["cluster", "own id", "unknown id", "misdirected", "version"],
)
def test_strangers_are_refused_with_a_sentence(stranger, sentence):
    assert handshake().check(stranger, "abc", ORIGINAL) == HandshakeRefusal(sentence)


OF_ONE, OF_ONE_AGAIN, OF_TWO = "1111", "11113333", "2222"


@pytest.mark.parametrize(
    ("theirs", "ours", "is_caller_blank", "is_blank", "given_up"),
    [
        (OF_ONE, OF_ONE, False, False, None),
        (OF_ONE, "", False, False, HERE),
        (OF_ONE_AGAIN, OF_ONE, False, False, HERE),
        ("", OF_ONE, False, False, 2),
        (OF_ONE, OF_TWO, False, False, 0),
        (OF_TWO, OF_ONE, False, False, 0),
        # A node without entries joins.
        (OF_ONE, "", False, True, None),
        ("", OF_ONE, True, False, None),
        (OF_ONE, OF_TWO, True, False, None),
        ("", OF_ONE, True, True, None),
        # It has joined, and could take entries of a log that was given up.
        ("", OF_ONE, False, True, 2),
    ],
)
def test_logs_of_two_histories_do_not_meet(theirs, ours, is_caller_blank, is_blank, given_up):
    caller = HandshakeRequest(PROTOCOL_VERSION, "abc", 2, OLD, HERE, theirs, is_caller_blank)
    refusal = handshake().check(caller, "abc", History(ours, lambda: is_blank))
    if given_up is None:
        assert refusal is None
        return
    assert refusal is not None and not refusal.is_passing and "--force-voters" in refusal.sentence
    assert refusal.is_given_up == (given_up == 2 and not is_blank)
    assert (f"the cluster continued without node {given_up}" in refusal.sentence) == (given_up != 0)


def test_clusters_that_were_founded_apart_under_one_id_do_not_meet():
    here, there = founded_alone(Random(1)), founded_alone(Random(2))
    for theirs, ours in ((there, here), ("", here), (there, ""), (there + OF_ONE, here)):
        caller = HandshakeRequest(PROTOCOL_VERSION, "abc", 2, OLD, HERE, theirs)
        refusal = handshake().check(caller, "abc", History(ours))
        assert (
            refusal is not None and "two different clusters" in refusal.sentence and not refusal.is_given_up
        )
    assert (
        handshake().check(HandshakeRequest(PROTOCOL_VERSION, "abc", 2, OLD, HERE, here), "abc", History(here))
        is None
    )


def test_a_node_whose_peers_change():
    judge = handshake()
    judge.set_peers({2: PEERS[2], 4: ("four", 9093)})
    assert judge.check(request(node_id=4), "abc", ORIGINAL) is None
    assert judge.check(request(node_id=3), "abc", ORIGINAL) is not None


# -- two processes, one id


def test_a_restarted_node_whose_death_was_not_noticed():
    judge = handshake()
    judge.on_link_up(2, OLD)
    refusal = judge.check(request(incarnation=NEW), "abc", ORIGINAL)
    assert refusal is not None and refusal.is_passing and refusal.redial
    assert not judge.is_heard(2, NEW)
    judge.on_link_down(2)
    judge.on_link_up(2, NEW)
    assert judge.check(request(incarnation=NEW), "abc", ORIGINAL) is None
    assert not judge.is_heard(2, OLD), "its old stream may not linger"


def test_the_address_is_dialled_once_per_suspect():
    judge = handshake()
    judge.on_link_up(2, OLD)
    refusals = [judge.check(request(incarnation=NEW), "abc", ORIGINAL) for _ in range(3)]
    assert [refusal is not None and refusal.redial for refusal in refusals] == [True, False, False]


def test_an_impostor_is_refused_for_good_and_costs_one_dial():
    judge = handshake()
    judge.on_link_up(2, OLD)
    judge.check(request(incarnation=OTHER), "abc", ORIGINAL)
    judge.on_link_down(2)
    judge.on_link_up(2, OLD)
    sentence = (
        "node.id=2 is set on two nodes: another process answers at two:9093, the address of that node in"
        " controller.quorum.voters"
    )
    assert judge.check(request(incarnation=OTHER), "abc", ORIGINAL) == HandshakeRefusal(sentence)
    judge.on_link_down(2)
    assert judge.check(request(incarnation=OTHER), "abc", ORIGINAL) == HandshakeRefusal(sentence), (
        "also while the node is away"
    )
    assert judge.check(request(incarnation=OLD), "abc", ORIGINAL) is None


def test_a_stream_of_a_node_that_is_no_peer_any_more_is_not_heard():
    judge = handshake()
    judge.set_peers({3: PEERS[3]})
    assert not judge.is_heard(2, OLD)
    judge.on_link_up(2, OLD)  # late news
    judge.on_link_down(2)
    assert not judge.is_heard(2, OLD)


def test_a_peer_that_moves_is_met_anew():
    judge = handshake()
    judge.on_link_up(2, OLD)
    judge.set_peers(PEERS)
    assert judge.check(request(incarnation=NEW), "abc", ORIGINAL) is not None
    judge.set_peers(PEERS | {2: ("elsewhere", 9093)})
    assert judge.check(request(incarnation=NEW), "abc", ORIGINAL) is None


def test_no_crowd_of_impostors_is_remembered():
    judge = handshake()
    judge.on_link_up(2, OLD)
    for incarnation in range(1000, 1000 + 10 * SUSPECTS_MAX):
        judge.check(request(incarnation=incarnation), "abc", ORIGINAL)
        judge.is_heard(2, incarnation)
    peer = judge._peers[2]
    assert len(peer.suspects) == len(peer.impostors) == SUSPECTS_MAX
