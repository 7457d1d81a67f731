"""Who is cut from whom, the rules that do it, and that each fault heals its own alone."""

import subprocess
from random import Random

import pytest
from tests.support.jepsen_fakes import FakeCluster

from odradek.jepsen.nemesis.diversions import removal
from odradek.jepsen.nemesis.partitions import (
    CLIENTS,
    Partition,
    Place,
    apart,
    cut_off,
    cuts_of,
    ring,
    scripts,
    table_name,
)
from odradek.jepsen.nemesis.targets import Target

PLACES = {node: Place(f"n{node}", f"10.0.0.{node}") for node in range(6)}


def hears(cuts, nodes):
    return {node: {other for other in nodes if (other, node) not in cuts} for node in nodes}


@pytest.mark.parametrize("size", [3, 5, 7])
def test_in_a_ring_all_hear_majorities_and_no_two_the_same(size):
    nodes = list(range(1, size + 1))
    Random(size).shuffle(nodes)
    heard = hears(ring(nodes), nodes)
    assert all(len(others) == size // 2 + 1 for others in heard.values())
    assert len({frozenset(others) for others in heard.values()}) == size


def test_a_ring_of_five_is_whole_and_one_of_three_is_none():
    both = {way[::-1] for way in ring([1, 2, 3, 4, 5])}
    assert both == ring([1, 2, 3, 4, 5])
    three = ring([1, 2, 3])
    assert all((one, two) in three or (two, one) in three for one, two in [(1, 2), (2, 3), (1, 3)])


def test_cuts_by_kind():
    nodes = [1, 2, 3]
    assert apart([1], nodes) == {(1, 2), (2, 1), (1, 3), (3, 1)}
    assert cuts_of("partition-halves", [1], nodes, Random(1)) == apart([1], nodes)
    assert cuts_of("partition-brokers", [2], nodes, Random(1)) == apart([2], nodes)
    assert cuts_of("partition-clients", [2], nodes, Random(1)) == {(2, CLIENTS), (CLIENTS, 2)}
    assert cuts_of("partition-ring", [2, 3, 1], nodes, Random(1)) == ring([2, 3, 1])
    one_way = [cuts_of("partition-one-way", [1], nodes, Random(seed)) for seed in range(20)]
    assert {frozenset(cuts) for cuts in one_way} == {
        frozenset({(1, 2), (1, 3)}),
        frozenset({(2, 1), (3, 1)}),
    }
    alone = [cuts_of("partition-one", [1], nodes, Random(seed)) for seed in range(20)]
    assert {(CLIENTS, 1) in cuts for cuts in alone} == {True, False}
    with pytest.raises(KeyError):
        cuts_of("kill", [1], nodes, Random(1))


def test_who_cannot_serve():
    assert cut_off(apart([1], [1, 2, 3]), [1, 2, 3]) == {1}
    assert cut_off({(1, 2), (1, 3)}, [1, 2, 3]) == {1}
    assert cut_off(ring([1, 2, 3]), [1, 2, 3]) == {1, 2, 3}
    assert cut_off(apart([1, 2], [CLIENTS]), [1, 2, 3]) == {1, 2}
    assert cut_off(apart([1, 2], [1, 2, 3, 4, 5]), [1, 2, 3, 4, 5]) == {1, 2}
    assert cut_off(apart([1, 2], [1, 2, 3, 4]), [1, 2, 3, 4]) == {1, 2, 3, 4}
    assert cut_off(set(), [1]) == set()


def test_ports_are_cut_for_whoever_dials():
    (script, _) = scripts("f", {(1, 2)}, PLACES, [9094, 9093]).values()
    assert "    ip daddr { 10.0.0.2 } tcp sport { 9093, 9094 } drop\n" in script
    assert "    ip daddr { 10.0.0.2 } tcp dport { 9093, 9094 } drop\n" in script


class Shell:
    """The tables of each namespace."""

    def __init__(self, refuses=""):
        self.tables = set()
        self._refuses = refuses
        self.keeps = set()

    def __call__(self, namespace, argv, *, stdin=None):
        assert argv == ["nft", "-f", "-"] and stdin is not None
        table = stdin.split()[2]
        if stdin == removal(table):
            if namespace in self.keeps:
                raise subprocess.TimeoutExpired(argv, 1)
            self.tables.discard((namespace, table))
        elif namespace == self._refuses:
            raise subprocess.CalledProcessError(1, argv)
        else:
            self.tables.add((namespace, table))
        return


def test_what_was_not_healed_is_healed_by_the_next_stop():
    shell = Shell()
    fault = Partition("partition-halves", 1, FakeCluster(), Random(1), Target("half", (1,)), shell)
    fault.start()
    shell.keeps = {"n2"}
    with pytest.raises(ExceptionGroup):
        fault.stop()
    assert shell.tables == {("n2", table_name(1))}
    shell.keeps = set()
    assert fault.stop()["namespaces"] == ["n2"]
    assert shell.tables == set()


def test_a_partition_that_cannot_be_made_leaves_nothing():
    shell = Shell(refuses="n2")
    fault = Partition("partition-halves", 1, FakeCluster(), Random(1), Target("half", (1,)), shell)
    with pytest.raises(subprocess.CalledProcessError):
        fault.start()
    assert shell.tables == set()
