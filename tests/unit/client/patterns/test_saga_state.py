import pytest

from odradek.client.patterns.saga_state import CompensateStep, EndSaga, Kind, RunStep, SagaEntry, SagaState

STEPS = ["flight", "hotel", "payment"]


def state_after(*entries):
    state = SagaState(STEPS)
    for number, (kind, step) in enumerate(entries):
        assert state.apply(SagaEntry(number, kind, step, f"{step} {kind.value}")), (number, kind)
    return state


STARTED = (Kind.STARTED, "")
FLIGHT, HOTEL, PAYMENT = ((Kind.DONE, step) for step in STEPS)


@pytest.mark.parametrize(
    ("entries", "expected"),
    [
        ((), None),
        ((STARTED,), RunStep("flight")),
        ((STARTED, FLIGHT), RunStep("hotel")),
        ((STARTED, FLIGHT, HOTEL, PAYMENT), EndSaga(Kind.COMPLETED)),
        ((STARTED, (Kind.FAILED, "flight")), EndSaga(Kind.COMPENSATED)),
        ((STARTED, FLIGHT, HOTEL, (Kind.FAILED, "payment")), CompensateStep("hotel")),
        (
            (STARTED, FLIGHT, HOTEL, (Kind.FAILED, "payment"), (Kind.UNDONE, "hotel")),
            CompensateStep("flight"),
        ),
        ((STARTED, FLIGHT, (Kind.FAILED, "hotel"), (Kind.UNDONE, "flight")), EndSaga(Kind.COMPENSATED)),
        ((STARTED, FLIGHT, (Kind.FAILED, "hotel"), (Kind.STUCK, "flight")), None),
        (
            (STARTED, FLIGHT, (Kind.FAILED, "hotel"), (Kind.STUCK, "flight"), (Kind.RETRIED, "")),
            CompensateStep("flight"),
        ),
        ((STARTED, FLIGHT, HOTEL, PAYMENT, (Kind.COMPLETED, "")), None),
    ],
)
def test_what_is_next(entries, expected):
    assert state_after(*entries).next() == expected


def test_entries_that_come_twice_or_out_of_turn_are_passed_over():
    state = state_after(STARTED, FLIGHT)
    for entry in (
        SagaEntry(0, Kind.STARTED, data="again"),
        SagaEntry(1, Kind.FAILED, "flight", "by a slower runner"),
        SagaEntry(3, Kind.DONE, "payment"),
        SagaEntry(2, Kind.STARTED),
    ):
        assert not state.apply(entry)
    assert state.next() == RunStep("hotel")
    assert not SagaState(STEPS).apply(SagaEntry(0, Kind.DONE, "flight"))


def test_an_entry_survives_its_record():
    entry = SagaEntry(4, Kind.DONE, "hotel", {"room": 7})
    assert SagaEntry.from_json(entry.to_json()) == entry
    for text in (b"", b"[]", b"{}", b'{"number": 1, "kind": "unheard of", "step": "", "data": null}'):
        assert SagaEntry.from_json(text) is None
