"""`finish` opens no topic whose retention would delete unread records at once."""

import time

import pytest
from tests.migrate.passes import Passes

pytestmark = pytest.mark.ci


@pytest.fixture
def old_records(source, topic):
    """The source keeps an old record, as its segment also has a new one."""
    source.run(f"topic create {topic} -c retention.ms=-1")
    source.write(topic, "old=1", timestamp=round(time.time() - 2 * 86_400) * 1000)
    source.write(topic, "new=1")
    source.run(f"config set topic:{topic} retention.ms=1d --yes")
    source.commit(topic, topic, 0)


@pytest.mark.usefixtures("old_records")
@pytest.mark.parametrize("way_on", ["read", "retention", "drop"])
def test_finish_refuses_until_the_records_are_read_kept_or_given_up(move, source, topic, way_on):
    assert "retention will delete unread records" in move("finish", 1)
    if way_on == "read":
        source.commit(topic, topic, 1)
    elif way_on == "retention":
        source.run(f"config set topic:{topic} retention.ms=7d")
    move("finish --drop-expired" if way_on == "drop" else "finish")


@pytest.mark.usefixtures("old_records")
def test_a_forced_finish_names_the_command_that_keeps_the_records(move, target, topic, monkeypatch):
    passes = Passes(move, monkeypatch)
    passes.copy()
    command = f"config set topic:{topic} retention.ms=-1"
    assert command in passes.force(1)
    target.run(command)
    passes.force()
    assert target.keys(topic) == "old new"
