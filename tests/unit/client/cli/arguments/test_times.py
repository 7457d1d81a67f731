import time

import pytest

from odradek.client.cli.arguments.times import format_time_ms, parse_time_ms

NOW = 1_790_000_000_000


@pytest.fixture(autouse=True)
def set_zone():
    with pytest.MonkeyPatch.context() as patch:

        def set_zone(zone):
            patch.setenv("TZ", zone)
            time.tzset()

        set_zone("UTC0")
        yield set_zone
    time.tzset()


@pytest.mark.parametrize("text", ["2026-01-31", "20260131", "2026-01-31T00:00:00"])
def test_a_time_needs_a_zone_unless_the_machine_has_utc(set_zone, text):
    set_zone("CET-1")
    with pytest.raises(ValueError, match=r"2026-01-31T00:00:00\+01:00 .* 2026-01-31T00:00:00Z"):
        parse_time_ms(text, NOW)
    assert parse_time_ms("2026-01-31T00:00:00Z", NOW) == 1_769_817_600_000
    assert parse_time_ms("1790000000", NOW) == NOW


@pytest.mark.parametrize(
    ("text", "time_ms"),
    [
        ("0", 0),
        ("3600", 3_600_000),
        ("1007000", 1_007_000_000),
        ("946684800", 946_684_800_000),
        ("1790000000", NOW),
        ("1790000000123", NOW + 123),
        ("1790000000123456", NOW + 123),
        ("1790000000123456789", NOW + 123),
        ("20260131", 1_769_817_600_000),
        ("2026-01-31", 1_769_817_600_000),
        ("20260131T080000Z", 1_769_846_400_000),
        ("2026-01-31 08:00", 1_769_846_400_000),
        ("2026-01-31T09:00:00+01:00", 1_769_846_400_000),
        (" 2026-01-31t08:00:00z\r\n", 1_769_846_400_000),
        ("2026-01-31T13:30:00+0530", 1_769_846_400_000),
        ("9999999999999", 9_999_999_999_999),
        ("-1h30m", NOW - 5_400_000),
        ("-0", NOW),
    ],
)
def test_times(text, time_ms):
    assert parse_time_ms(text, NOW) == time_ms


@pytest.mark.parametrize(
    ("text", "understood"),
    [
        ("2026", "1970-01-01T00:33:46.000Z in s, or 1970-01-01T00:00:02.026Z in ms"),
        ("202612", "1970-01-03"),
        ("261219", "1970-01-04"),
        ("2026353", "1970-01-24"),
        ("20261319", "1970-08-23"),
        ("2026121908", "2034-03-16T.* as a number, or 2026-12-19T08:00:00Z as a date"),
        ("202612190830", "1976-06-03T.* as a number, or 2026-12-19T08:30:00Z as a date"),
        ("20261219083000", "2612-01-20T.* as a number, or 2026-12-19T08:30:00Z as a date"),
        ("-3600", "write -3600s for seconds, or -3600ms"),
        ("2026-12-19+05:00", "2026-12-19T05:00:00Z, or 2026-12-19T00:00:00 in another zone"),
    ],
)
def test_ambiguous_numbers_are_refused_with_what_they_could_mean(text, understood):
    with pytest.raises(ValueError, match=f"is ambiguous: {understood}"):
        parse_time_ms(text, NOW)


@pytest.mark.parametrize(
    "text", ["17900000001", "17900000001230", "17900000001234560", "17900000001234567890"]
)
def test_a_digit_too_many_is_refused(text):
    with pytest.raises(ValueError, match=r"has a digit too many: it would be 2537-"):
        parse_time_ms(text, NOW)


def test_seconds_up_to_today_are_never_ambiguous():
    assert parse_time_ms("1976010100", 1_976_010_101_000) == 1_976_010_100_000


@pytest.mark.parametrize("text", ["", "noon", "2026-13-01", "1969-12-31", "-99999w", "9" * 20, "9" * 5000])
def test_no_times(text):
    with pytest.raises(ValueError, match=r"is not a time|is before 1970"):
        parse_time_ms(text, NOW)


@pytest.mark.parametrize(
    ("text", "time_ms"),
    [
        ("17", 17),
        ("86400000", 86_400_000),
        ("123456789", 123_456_789),
        ("1790000000", NOW),
        ("1790000000123", NOW + 123),
    ],
)
def test_small_numbers_in_milliseconds(text, time_ms):
    assert parse_time_ms(text, NOW, small_is_ms=True) == time_ms


def test_shown_times():
    assert format_time_ms(1_769_846_400_001) == "2026-01-31T08:00:00.001Z"
    assert format_time_ms(1_769_846_400_000_000) == "1769846400000000 ms since 1970"
    assert format_time_ms(2**63 - 1) == "9223372036854775807 ms since 1970"
