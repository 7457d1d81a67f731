import pytest

from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.exits import CommandError

DAY_MS = 86_400_000


def test_names_and_values():
    assert parse_settings(["a=1", "b=x=y", "c=", "d=7d"]) == {"a": "1", "b": "x=y", "c": "", "d": "7d"}


@pytest.mark.parametrize(
    ("setting", "number"),
    [
        ("retention.ms=7d", 7 * DAY_MS),
        ("retention.ms=7 Days", 7 * DAY_MS),
        ("retention.ms=1.5d", 1.5 * DAY_MS),
        ("retention.ms=1h30m", 5_400_000),
        ("retention.ms=6min", 360_000),
        ("retention.ms=604800000", 7 * DAY_MS),
        ("retention.ms=-1", -1),
        ("segment.ms=6m", 360_000),
        ("log.retention.hours=2w", 336),
        ("offsets.retention.minutes=1d", 1440),
        ("quota.window.size.seconds=2min", 120),
        ("retention.bytes=10GiB", 10 << 30),
        ("retention.bytes=10Gi", 10 << 30),
        ("retention.bytes=10 GB", 10**10),
        ("log.cleaner.dedupe.buffer.size=64m", 64 << 20),
        ("leader.replication.throttled.rate=10MB/s", 10**7),
        ("producer_byte_rate=1MiB/s", 1 << 20),
    ],
)
def test_a_value_becomes_the_number_that_its_name_asks_for(setting, number, capsys):
    assert list(parse_settings([setting]).values()) == [str(int(number))]
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize(
    ("setting", "said"),
    [
        ("retention.ms=48m", "48min for minutes"),
        ("retention.ms=2M", "2min for minutes, or 62d for months"),
        ("retention.ms=6m", "ambiguous"),
        ("retention.ms=1y", "years in days"),
        ("retention.ms=3mo", "months or years in days"),
        ("retention.ms=10GiB", "not a duration"),
        ("retention.ms=1d12", "not a duration"),
        ("retention.ms=1,5d", "not a duration"),
        ("retention.ms=-7d", "not a duration"),
        ("retention.ms=forever", "-1 means no limit"),
        ("retention.ms=1.095d", "may separate thousands"),
        ("retention.ms=7d,cleanup.policy=compact", "an argument of its own"),
        ("log.retention.hours=90min", "only whole hours"),
        ("retention.bytes=7d", "is not a size"),
        ("retention.bytes=1.000GB", "may separate thousands"),
        ("retention.bytes=0.1B", "less than a byte"),
        ("retention.bytes=1GB/s", "is not a size"),
        ("producer_byte_rate=10Mb/s", "may mean bits"),
    ],
)
def test_a_doubtful_value_is_refused(setting, said):
    with pytest.raises(CommandError, match=said):
        parse_settings([setting])


@pytest.mark.parametrize(
    ("setting", "said"),
    [("retention.ms=7", "is 7ms"), ("retention.bytes=10", "is 10 bytes")],
)
def test_a_retention_that_may_be_shorter_than_intended_is_pointed_out(setting, said, capsys):
    parse_settings([setting])
    assert said in capsys.readouterr().err
