"""Which settings a message is about, and where they are."""

import pytest

from odradek.node.config.locations import GivenSetting, with_locations

_GIVEN = {
    "listeners": GivenSetting("", "KAFKA_LISTENERS"),
    "log.dir": GivenSetting("", "f", 1),
    "log.dirs": GivenSetting("", "f", 2),
    "node.id": GivenSetting("", "f", 3),
    "broker.rack": GivenSetting("r1 # the first", "f", 4),
    "num.partitions": GivenSetting('"3"', "f", 5),
    "log.retention.ms": GivenSetting("\u22121", "f", 6),
    '{"a-b_c.d"': GivenSetting("", "--set"),
}


@pytest.mark.parametrize(
    ("message", "places"),
    [
        ("listeners=x is not valid", " (KAFKA_LISTENERS)"),
        ("log.dirs=x is not valid", " (line 2 of f)"),
        ("node.id, listeners, log.dirs: one of them", " (lines 3, 2 of f, KAFKA_LISTENERS)"),
        ("log.dirs and again log.dirs.", " (line 2 of f)"),
        ('{"a-b_c.d" is not known', " (--set)"),
        ("broker.rack is wrong", "; a comment needs a line of its own (line 4 of f)"),
        ("num.partitions is wrong", "; quotes are part of the value: leave them out (line 5 of f)"),
        ("log.retention.ms is wrong", "; the dash is not a minus sign: type it again (line 6 of f)"),
        ("advertised.listeners, listeners.x, log.dirs-x and num.partition", ""),
    ],
)
def test_the_places_follow_the_message(message, places):
    assert with_locations(message, _GIVEN) == message + places
