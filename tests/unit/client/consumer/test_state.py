import pytest
from tests.unit.client.promises import Told
from tests.unit.client.responses import assigned, committed, records, reset, revoking, seeked

from odradek.client.consumer.config import ConsumerConfig
from odradek.client.consumer.state import ACKNOWLEDGE_DELAY_MS, ConsumerState
from odradek.client.errors import ClosedError, CommitFailedError, InvalidRequestError
from odradek.client.records import Position, TopicPartition

T0, T1 = TopicPartition("t", 0), TopicPartition("t", 1)


def member(*responses, **settings):
    return alone(*responses, group_id="g", **settings)


def alone(*responses, **settings):
    """A consumer of topic t that has received these responses."""
    state = ConsumerState(ConsumerConfig(topics=("t",), **settings))
    for response in responses:
        state.on_response(response)
    return state


def take(state, most=1000):
    found = []
    while len(found) < most and (taken := state.take(most - len(found))):
        found += [record.offset for record in taken]
    return found


def told(state, now_ms=0):
    """The requests to write now, shortly."""
    return [_short(request) for request in state.take_requests(now_ms)]


def _short(request):
    kind = request.WhichOneof("action")
    credit = f"+{request.credit}" if request.credit else ""
    if kind is None:
        return credit
    action = getattr(request, kind)
    if kind == "acknowledge":
        text = " ".join(f"{one.partition}:{one.offset}" for one in action.records)
    elif kind == "commit":
        text = f"#{action.request_id} " + " ".join(f"{one.partition}:{one.offset}" for one in action.offsets)
    elif kind == "seek":
        text = f"#{action.request_id} {action.partition}:{action.position.offset}"
    else:
        text = " ".join(str(one.partition) for one in action.partitions)
    return f"{kind} {text}{credit}"


# -- acknowledging and credit


def test_credit_is_granted_in_lots():
    state = alone(assigned((0, 0)), records(0, range(4)), credit=4)
    take(state, 1)
    assert told(state) == []
    assert not state.has_requests_due
    take(state, 1)
    assert state.has_requests_due
    assert told(state) == ["+2"]
    assert told(state) == []


def test_the_credit_follows_the_pace_of_the_program():
    state = alone(assigned((0, 0)), min_credit=4, credit=20)
    offset, now_ms, windows = 0, 0, []
    unused = state.first_request().credit
    for pause_ms in [10] * 5 + [500] + [5_000] * 4:
        windows.append(unused)
        state.on_response(records(0, range(offset, offset := offset + unused)))
        take(state)
        now_ms += pause_ms
        unused = sum(request.credit for request in state.take_requests(now_ms))
    assert windows == [4, 4, 8, 16, 20, 20, 20, 10, 5, 4]


def test_what_is_dropped_costs_no_credit():
    state = alone(assigned((0, 2)), records(0, range(2)), records(9, range(2)), credit=4)
    assert told(state) == ["+4"]


def test_acknowledgements_are_gathered():
    state = member(assigned((0, 0), (1, 0)), records(0, range(3)), records(1, range(3)))
    for now_ms in (100, 110, 120):
        take(state, 2)
        state.acknowledge_handed(now_ms)
    assert state.next_deadline() == 100 + ACKNOWLEDGE_DELAY_MS
    assert told(state, 199) == []
    assert told(state, 200) == ["acknowledge 0:2 1:2"]
    assert state.next_deadline() is None


def test_a_record_in_the_callers_hands_is_not_acknowledged():
    state = member(assigned((0, 0)), records(0, range(3)))
    take(state, 2)
    assert state.next_deadline() is None


def test_acknowledging_does_not_go_back():
    state = member(assigned((0, 0)), records(0, range(3)), auto_commit=False)
    found = [record for _ in range(3) for record in state.take()]
    for record in reversed(found):
        state.acknowledge(record, 0)
    assert told(state, ACKNOWLEDGE_DELAY_MS) == ["acknowledge 0:2"]


def test_without_a_group_there_is_nobody_to_tell():
    state = alone(assigned((0, 0)), records(0, range(3)))
    take(state)
    state.acknowledge_handed(0)
    assert state.next_deadline() is None


# -- commits


def test_a_commit_that_failed_says_where_and_why():
    state, promise = member(), Told()
    state.on_response(assigned((0, 0), (1, 0)))
    state.commit({T0: 5, T1: 6}, promise)
    state.on_response(committed(1, (0, ""), (1, "REBALANCE_IN_PROGRESS")))
    assert isinstance(promise.error, CommitFailedError)
    assert promise.error.failed == {T1: "REBALANCE_IN_PROGRESS"}
    assert promise.error.is_retriable


def test_a_commit_of_nothing_in_particular():
    state = member(assigned((0, 0), (1, 0)), records(0, range(3)), auto_commit=False)
    nothing = Told()
    state.commit(None, nothing)
    assert nothing.done()
    take(state, 2)
    state.commit(None, Told())
    assert told(state) == ["commit #1 0:2"], "what was handed out"


def test_who_acknowledges_one_by_one_commits_no_more_than_that():
    state = member(assigned((0, 0)), records(0, range(3)), auto_commit=False)
    (first,) = state.take()
    take(state)
    state.acknowledge(first, 0)
    state.commit(None, Told())
    assert told(state) == ["commit #1 0:1"]


def test_a_commit_that_was_not_answered_is_asked_for_again():
    state, promise = member(), Told()
    state.on_response(assigned((0, 0)))
    state.commit({T0: 5}, promise)
    state.on_disconnected()
    assert told(state) == []
    state.on_response(assigned((0, 0)))
    assert told(state) == ["commit #1 0:5", "acknowledge 0:4"]
    state.on_response(committed(1, (0, "")))
    assert promise.done()


def test_a_commit_waits_for_the_first_assignment():
    state = member()
    state.commit({T0: 5}, Told())
    assert told(state) == []
    state.on_response(assigned((0, 0)))
    assert told(state) == ["commit #1 0:5"]


# -- seeking


def test_what_follows_a_seek_comes_from_there():
    state, promise = alone(), Told()
    state.on_response(assigned((0, 0)))
    state.on_response(records(0, range(3)))
    assert take(state, 1) == [0]
    state.seek(T0, Position.at(50), promise)
    assert state.take() == []
    assert told(state) == ["seek #1 0:50"]
    state.on_response(records(0, range(3, 6)))
    assert state.take() == [], "it was under way"
    state.on_response(seeked(1, 0, 50))
    assert promise.result == 50
    state.on_response(records(0, range(50, 52)))
    assert take(state) == [50, 51]


def test_a_seek_back_reads_again_and_acknowledges_again():
    state = member(assigned((0, 0)), records(0, range(3)))
    take(state)
    state.acknowledge_handed(0)
    state.seek(T0, Position.at(0), Told())
    told(state)
    state.on_response(seeked(1, 0, 0))
    state.on_response(records(0, range(3)))
    assert take(state, 2) == [0, 1]
    state.acknowledge_handed(0)
    assert told(state, ACKNOWLEDGE_DELAY_MS) == ["acknowledge 0:1"]


def test_the_newer_of_two_seeks_counts():
    state, first, second = alone(), Told(), Told()
    state.on_response(assigned((0, 0)))
    state.seek(T0, Position.at(50), first)
    state.seek(T0, Position.at(70), second)
    state.on_response(seeked(1, 0, 50))
    state.on_response(records(0, range(50, 52)))
    assert state.take() == []
    state.on_response(seeked(2, 0, 70))
    state.on_response(records(0, range(70, 71)))
    assert take(state) == [70]
    assert (first.result, second.result) == (50, 70)


def test_a_seek_survives_the_stream():
    state, promise = alone(), Told()
    state.on_response(assigned((0, 0)))
    state.seek(T0, Position.at(50), promise)
    told(state)
    state.on_disconnected()
    state.on_response(assigned((0, 0), generation=1))
    assert told(state) == ["seek #1 0:50"]
    state.on_response(records(0, range(3)))
    assert state.take() == []
    state.on_response(seeked(1, 0, 50))
    assert promise.result == 50


def test_only_what_is_assigned_can_be_sought_and_paused():
    state = alone(assigned((0, 0)))
    with pytest.raises(InvalidRequestError, match="t-1"):
        state.seek(T1, Position.at(0), Told())
    with pytest.raises(InvalidRequestError):
        state.pause([T0, T1])
    with pytest.raises(InvalidRequestError):
        state.resume([T1])


def test_a_seek_in_what_is_lost_fails():
    state, promise = member(), Told()
    state.on_response(assigned((0, 0)))
    state.seek(T0, Position.at(5), promise)
    state.on_response(assigned((1, 0), generation=2))
    assert isinstance(promise.error, InvalidRequestError)


# -- pausing


def test_a_paused_partition_hands_out_nothing_and_is_read_on_from_there():
    state = alone(assigned((0, 0), (1, 0)), records(0, range(3)), records(1, range(2)))
    assert take(state, 1) == [0]
    state.pause([T0])
    assert told(state) == ["pause 0"]
    assert take(state) == [0, 1], "of the other one"
    state.on_response(records(0, range(3, 5)))
    state.resume([T0])
    assert told(state) == ["seek #1 0:1", "resume 0"]
    state.on_response(seeked(1, 0, 1))
    state.on_response(records(0, range(1, 5)))
    assert take(state) == [1, 2, 3, 4]


def test_a_pause_in_which_nothing_came_needs_no_seek():
    state = alone(assigned((0, 0)))
    state.pause([T0])
    state.pause([T0])
    state.resume([T0])
    state.resume([T0])
    assert told(state) == ["pause 0", "resume 0"]


def test_a_pause_survives_streams_and_rebalances():
    state = member(assigned((0, 0), (1, 0)))
    state.pause([T0])
    told(state)
    state.on_response(assigned((0, 0), generation=2))
    assert told(state) == ["pause 0"]
    state.on_disconnected()
    state.on_response(assigned((0, 0), generation=2))
    assert told(state) == ["pause 0"]


# -- another stream


@pytest.mark.parametrize("offset", [0, 1, 2, 9])
def test_alone_it_reads_on_behind_the_last_record(offset):
    state = alone(assigned((0, 0), generation=-1), records(0, range(5)))
    assert take(state, 2) == [0, 1]
    state.on_disconnected()
    state.on_response(assigned((0, offset), generation=-1))
    if offset != 2:
        assert told(state) == ["seek #1 0:2"]
        state.on_response(records(0, range(offset, offset + 9)))
        state.on_response(seeked(1, 0, 2))
    state.on_response(records(0, range(2, 5)))
    assert take(state) == [2, 3, 4]


def test_given_partitions_are_opened_where_they_were():
    state = ConsumerState(ConsumerConfig(partitions={T0: None}))
    state.on_response(assigned((0, 0), generation=-1))
    state.on_response(records(0, range(5)))
    take(state, 2)
    state.on_disconnected()
    assert state.first_request().assign.partitions[0].position.offset == 2
    state.on_response(assigned((0, 3), generation=-1))
    assert told(state) == [], "what is gone is gone"


def test_a_member_that_kept_its_place_reads_on_behind_the_last_record():
    state = member(assigned((0, 0)), records(0, range(5)))
    take(state, 3)
    state.on_disconnected()
    state.on_response(assigned((0, 1)))
    assert told(state) == ["seek #1 0:3"]


def test_a_member_that_kept_its_place_does_not_skip():
    state = member(assigned((0, 10)), offset_reset="latest")
    state.on_disconnected()
    state.on_response(assigned((0, 15)))
    assert "seek #1 0:10" in told(state)


def test_after_a_rebalance_what_others_committed_counts():
    state = member(assigned((0, 0)), records(0, range(5)))
    take(state, 3)
    state.on_disconnected()
    state.on_response(assigned((0, 8), generation=2))
    assert told(state) == []
    state.on_response(records(0, range(8, 9)))
    assert take(state) == [8]


def test_after_a_rebalance_nothing_is_read_twice():
    state = member(assigned((0, 0)), records(0, range(5)))
    take(state, 3)
    state.on_disconnected()
    state.on_response(assigned((0, 1), generation=2))
    assert told(state) == ["seek #1 0:3"]


def test_what_was_acknowledged_and_not_committed_is_acknowledged_again():
    state = member(assigned((0, 0), (1, 0)), records(0, range(5)), records(1, range(5)))
    take(state)
    state.acknowledge_handed(0)
    told(state, ACKNOWLEDGE_DELAY_MS)
    state.on_disconnected()
    state.on_response(assigned((0, 2), (1, 5)))
    assert told(state, ACKNOWLEDGE_DELAY_MS) == ["seek #1 0:5", "acknowledge 0:4"]


def test_a_new_stream_has_all_of_its_credit():
    state = alone(assigned((0, 0)), records(0, range(4)), credit=4)
    take(state, 3)
    state.on_disconnected()
    assert state.first_request().credit == 4
    state.on_response(assigned((0, 3)))
    assert told(state) == []


# -- rebalances


def test_what_is_lost_is_not_handed_out():
    state = member(assigned((0, 0), (1, 0)), records(0, range(2)), records(1, range(2)))
    take(state, 1)
    state.on_response(assigned((1, 0), generation=2))
    assert state.assignment == {T1}
    assert take(state) == [0, 1]
    state.acknowledge_handed(0)
    assert told(state, ACKNOWLEDGE_DELAY_MS) == ["acknowledge 1:1"]


def test_what_stays_goes_on():
    state = member(assigned((0, 0)), records(0, range(2)))
    assert take(state, 1) == [0]
    state.on_response(assigned((0, 0), generation=2))
    state.on_response(records(0, range(4)))
    assert take(state) == [1, 2, 3]


def test_a_rebalance_hears_of_acknowledgements_at_once():
    state = member(assigned((0, 0)), records(0, range(2)))
    take(state)
    state.on_response(revoking())
    state.acknowledge_handed(0)
    assert state.has_requests_due
    assert told(state, 0) == ["acknowledge 0:1"]


def test_callers_hear_of_a_rebalance():
    state = member(assigned((0, 0), (1, 0)), revoking(), assigned((1, 0), generation=2))
    assert state.take_events() == [("assigned", (T0, T1)), ("revoked", (T0, T1)), ("assigned", (T1,))]
    assert state.take_events() == []


def test_callers_hear_of_a_loss_that_was_not_announced():
    state = member(assigned((0, 0), (1, 0)))
    state.take_events()
    state.on_disconnected()
    state.on_response(assigned((1, 0), generation=2))
    assert state.take_events() == [("revoked", (T0,)), ("assigned", (T1,))]


def test_callers_do_not_hear_of_another_stream():
    state = member(assigned((0, 0)))
    state.take_events()
    state.on_disconnected()
    state.on_response(assigned((0, 0)))
    assert state.take_events() == []


def test_nobody_waits_after_the_end():
    state, commit, seek = member(), Told(), Told()
    state.on_response(assigned((0, 0)))
    state.commit({T0: 1}, commit)
    state.seek(T0, Position.at(0), seek)
    state.fail(ClosedError("closed"))
    assert commit.error is not None
    assert seek.error is not None


def test_nothing_of_a_deleted_topic_is_applied_to_its_successor():
    state = member(assigned((0, 7), topic_id=b"old"), records(0, [7, 8]), auto_commit=False)
    first, second = state.take(2)
    state.acknowledge(first, 0)
    state.on_disconnected()
    state.commit(None, promise := Told())
    state.take_events()
    state.on_response(assigned((0, 0), topic_id=b"new"))
    state.on_response(records(0, [0, 1]))
    state.acknowledge(second, 0)
    state.commit({T0: 9}, late := Told())
    assert (told(state, 1000), state.take_events()) == ([], [("revoked", (T0,)), ("assigned", (T0,))])
    assert promise.error.failed == late.error.failed == {T0: "UNKNOWN_TOPIC_OR_PARTITION"}
    state.acknowledge(state.take()[0], 0)
    assert told(state, 1000) == ["acknowledge 0:0"]


def test_the_given_start_of_a_deleted_topic_is_not_used_for_its_successor():
    state = ConsumerState(ConsumerConfig(partitions={T0: 7}, group_id="g"))
    for topic_id, offset in ((b"old", 7), (b"new", -1)):
        state.on_response(assigned((0, offset), topic_id=topic_id))
        state.on_disconnected()
    assert not state.first_request().assign.partitions[0].HasField("position")


@pytest.mark.parametrize(
    ("topic_ids", "seek"), [((b"old", b"new"), "seek #1 0:0"), ((b"old", None, b"new"), "seek #1 0:7")]
)
def test_without_a_group_a_successor_is_read_from_its_start_unless_it_may_have_been_read(topic_ids, seek):
    state = alone(assigned((0, 7), topic_id=topic_ids[0]), offset_reset="latest")
    for topic_id in topic_ids[1:]:
        state.on_disconnected()
        state.on_response(assigned((0, 9), topic_id=topic_id))
    assert told(state) == [seek]


# -- offset resets


def test_a_reset_is_logged_and_no_commit_goes_back_to_deleted_records(caplog):
    state = member(assigned((0, 3)), records(0, [3, 4]), offset_reset="latest", auto_commit=False)
    assert take(state) == [3, 4]
    state.on_response(reset(0, 20))
    state.commit(None, Told())
    assert told(state) == ["commit #1 0:20"]
    assert caplog.messages == ["partition 0 of topic t has no offset 5: the consumer skips to offset 20"]


def test_offsets_that_were_truncated_are_acknowledged_anew():
    state = member(assigned((0, 7)), records(0, [7, 8]))
    take(state)
    state.acknowledge_handed(0)
    told(state, 1000)
    state.on_response(reset(0, 2))
    state.on_response(records(0, [2]))
    assert take(state) == [2]
    state.acknowledge_handed(1000)
    assert told(state, 2000) == ["acknowledge 0:2"]


@pytest.mark.parametrize(("end", "left"), [(0, []), (2, []), (3, [2]), (4, [2, 3]), (6, [2, 3, 4, 5])])
def test_buffered_records_that_were_truncated_are_neither_handed_out_nor_committed(end, left):
    state = member(
        assigned((0, 0), (1, 0)), records(0, range(4)), records(0, range(4, 9)), records(1, [70]), credit=10
    )
    assert take(state, 2) == [0, 1]
    state.on_response(reset(0, end))
    state.on_response(records(0, range(end, 12)))
    assert take(state, len(left) + 1) == [*left, 70]
    state.acknowledge_handed(0)
    assert state.progress(T0).acknowledged == end
    assert take(state) == list(range(end, 12))
    assert sum(request.credit for request in state.take_requests(0)) == 10 + 12 - end


def test_a_late_acknowledgement_of_a_truncated_record_commits_no_unseen_successor():
    state = member(assigned((0, 7)), records(0, [7, 8]), auto_commit=False)
    (old,) = state.take()
    state.on_response(reset(0, 2))
    state.on_response(records(0, range(2, 12)))
    assert take(state, 2) == [2, 3]
    state.acknowledge(old, 0)
    assert state.progress(T0).acknowledged == 2
    state.acknowledge(state.take()[0], 0)
    assert state.progress(T0).acknowledged == 5


def test_the_next_stream_does_not_go_back_before_a_reset():
    state = member(assigned((0, 3)), records(0, [3, 4]), reset(0, 20), offset_reset="latest")
    state.on_disconnected()
    state.on_response(assigned((0, 20)))
    assert told(state) == [] and state.progress(T0).position == 20


def test_a_reset_to_offset_0_acknowledges_no_record_before_it():
    state = member(assigned((0, 7)), records(0, [7, 8]))
    take(state)
    state.on_response(reset(0, 0))
    state.acknowledge_handed(0)
    assert "acknowledge 0:-1" not in told(state, 1000), "the node would end the stream for good"


@pytest.mark.parametrize("auto_commit", [True, False])
def test_no_commit_goes_back_after_another_member_has_read_on(auto_commit):
    state = member(assigned((0, 0)), records(0, [0, 1]), auto_commit=auto_commit)
    take(state)
    if auto_commit:
        state.acknowledge_handed(0)
    state.commit(None, Told())
    state.on_disconnected()
    state.on_response(assigned((0, 50), generation=3))
    state.commit(None, Told())
    assert told(state) == ["commit #1 0:50", "commit #2 0:50"]


def test_an_offset_that_the_program_has_named_is_committed_as_it_is_after_a_reconnect():
    state = member(assigned((0, 7)), records(0, [7, 8]), auto_commit=False)
    take(state)
    state.commit({T0: 3}, Told())
    state.on_disconnected()
    state.on_response(assigned((0, 50), generation=3))
    assert told(state) == ["commit #1 0:3"]


def test_records_that_another_member_has_committed_hold_up_no_rebalance():
    state = member(assigned((0, 0)), records(0, [0, 1]), auto_commit=False)
    take(state)
    state.on_disconnected()
    state.on_response(assigned((0, 50), generation=3))
    assert state.is_finished(wants_more=False)
