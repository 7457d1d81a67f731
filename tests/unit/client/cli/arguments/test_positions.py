import pytest

from odradek.client.cli.arguments.positions import OffsetSpec, offset_between, parse_offset_spec

NOW = 1_790_000_000_000


@pytest.mark.parametrize(
    ("text", "spec"),
    [
        ("start", OffsetSpec("start")),
        ("earliest", OffsetSpec("start")),
        ("END", OffsetSpec("end")),
        ("0", OffsetSpec("offset", 0)),
        ("47", OffsetSpec("offset", 47)),
        ("+2", OffsetSpec("start", 2)),
        ("-10", OffsetSpec("end", 10)),
        ("@1790000000123", OffsetSpec("timestamp", 1_790_000_000_123)),
        ("@1790000000", OffsetSpec("timestamp", 1_790_000_000_000)),
        ("@2026-01-31T08:00:00Z", OffsetSpec("timestamp", 1_769_846_400_000)),
        ("@2026-01-31T09:00:00+01:00", OffsetSpec("timestamp", 1_769_846_400_000)),
        ("@2026-01-31T00:00Z", OffsetSpec("timestamp", 1_769_817_600_000)),
        ("@-1h30m", OffsetSpec("timestamp", NOW - 5_400_000)),
    ],
)
def test_places(text, spec):
    assert parse_offset_spec(text, NOW) == spec


@pytest.mark.parametrize("text", ["middle", "", "+", "-", "1.5", "--3"])
def test_no_places(text):
    with pytest.raises(ValueError, match="start, end, an offset N"):
        parse_offset_spec(text, NOW)


@pytest.mark.parametrize("text", ["-1h", "2026-01-31"])
def test_a_time_needs_its_sign(text):
    with pytest.raises(ValueError, match=f"write @{text} for"):
        parse_offset_spec(text, NOW)


def test_distances_stay_inside():
    assert offset_between(OffsetSpec("start", 2), 10, 20) == 12
    assert offset_between(OffsetSpec("start", 99), 10, 20) == 20
    assert offset_between(OffsetSpec("end", 3), 10, 20) == 17
    assert offset_between(OffsetSpec("end", 99), 10, 20) == 10
    assert OffsetSpec("end", 3).is_relative and not OffsetSpec("end").is_relative
