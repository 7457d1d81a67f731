"""A large message is on its way to only some queues of a leader at a time."""

from odradek.node.queues.publishing.batch import CopyBatch, CopyTarget
from odradek.node.queues.publishing.budget import SendingBudget

MIB = 1 << 20


def batch_of(size):
    batch = CopyBatch(CopyTarget("jobs", 0, size, is_alias=False, is_optional=False), is_dead=False)
    batch.size = size
    return batch


def test_batches_get_room_in_the_order_in_which_they_asked():
    budget = SendingBudget()
    first, second, small, last = (batch_of(size * MIB) for size in (10, 10, 1, 10))
    assert [budget.take(one, leader=1) for one in (first, second, small, last)] == [True, False, False, False]
    assert budget.give_back(first) == [second, small]
    assert budget.take(second, leader=1)
    assert budget.give_back(small) == []
    assert budget.give_back(second) == [last]


def test_each_leader_has_its_own_room_and_a_batch_beyond_it_goes_alone():
    budget = SendingBudget()
    huge, other, elsewhere = (batch_of(size * MIB) for size in (17, 1, 1))
    assert budget.take(huge, leader=1)
    assert not budget.take(other, leader=1)
    assert budget.take(elsewhere, leader=2)
    assert budget.give_back(elsewhere) == []
    assert budget.give_back(huge) == [other]
    assert budget.give_back(huge) == []
