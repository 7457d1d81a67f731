from hypothesis import given
from hypothesis import strategies as st

from odradek.node.coordinator.timers import Timers


def pop_all(timers, now_ms):
    found = []
    while (key := timers.pop_due(now_ms)) is not None:
        found.append(key)
    return found


def test_due_keys_come_earliest_first():
    timers = Timers()
    timers.set("b", 20)
    timers.set("a", 10)
    timers.set("c", 30)
    assert timers.next_deadline_ms == 10
    assert pop_all(timers, 25) == ["a", "b"]
    assert timers.next_deadline_ms == 30


def test_pushing_a_deadline_back_leaves_the_heap_alone():
    timers = Timers()
    for deadline_ms in range(100, 1100):
        timers.set("session", deadline_ms)
    assert len(timers._heap) == 1
    assert timers.next_deadline_ms == 100, "early, never late"
    assert timers.pop_due(100) is None
    assert timers.next_deadline_ms == 1099
    assert timers.pop_due(1098) is None
    assert timers.pop_due(1099) == "session"


@given(
    st.lists(
        st.tuples(st.sampled_from("abc"), st.sampled_from(["set", "cancel", "pop"]), st.integers(0, 40)),
        max_size=60,
    )
)
def test_like_a_dictionary_of_deadlines(steps):
    timers = Timers()
    model = {}
    now_ms = 0
    for key, action, amount in steps:
        if action == "set":
            timers.set(key, now_ms + amount)
            model[key] = now_ms + amount
        elif action == "cancel":
            timers.cancel(key)
            model.pop(key, None)
        else:
            now_ms += amount
            due = {k for k, deadline_ms in model.items() if deadline_ms <= now_ms}
            popped = pop_all(timers, now_ms)
            assert len(popped) == len(set(popped)) and set(popped) == due
            model = {k: v for k, v in model.items() if k not in due}
        assert len(timers) == len(model)
        next_ms = timers.next_deadline_ms
        assert (next_ms is None) == (not model)
        assert next_ms is None or next_ms <= min(model.values())


def test_one_call_passes_only_some_of_many_moved_deadlines():
    timers = Timers()
    for key in range(500):
        timers.set(key, 1)
        timers.set(key, 9)
    timers.set("due", 2)
    assert [timers.pop_due(5) for _ in range(3)] == [None, None, "due"]
