"""The queue to one peer: what leaves, and what is lost."""

from collections import deque

from hypothesis import given
from hypothesis import strategies as st

from odradek.raft.transport.send_queue import SendQueue


def filled(*weights, bytes_max=100, items_max=10):
    queue = SendQueue(bytes_max, items_max)
    for number, weight in enumerate(weights):
        queue.put(number, weight, now_ms=number)
    return queue


def test_what_can_never_fit_does_not_push_out_the_rest():
    queue = filled(40, 101, 40)
    assert queue.lost == 1
    assert queue.take(100) == [0, 2]


def test_what_nobody_waits_for_is_lost():
    queue = filled(1, 1, 1, 1)
    queue.drop_older(2)
    assert (queue.take(100), queue.lost) == ([2, 3], 2)


def test_clear_loses_all():
    queue = filled(1, 2)
    queue.clear()
    assert (len(queue), queue.waiting_bytes, queue.lost) == (0, 0, 2)
    assert queue.take(100) == []


@given(
    st.lists(
        st.one_of(
            st.tuples(st.just("put"), st.integers(0, 60)),
            st.tuples(st.just("take"), st.integers(0, 120)),
        ),
        max_size=60,
    )
)
def test_it_is_a_list_that_forgets_its_head(steps):
    queue = SendQueue(100, 5)
    model = deque()
    for number, (step, value) in enumerate(steps):
        if step == "put":
            queue.put(number, value, number)
            model.append((number, value))
            while sum(weight for _, weight in model) > 100 or len(model) > 5:
                model.popleft()
        else:
            expected = []
            while model and (not expected or sum(w for _, w in expected) + model[0][1] <= value):
                expected.append(model.popleft())
            assert queue.take(value) == [item for item, _ in expected]
        assert queue.waiting_bytes == sum(weight for _, weight in model) <= 100
