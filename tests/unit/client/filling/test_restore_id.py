"""The text of a restore id, which topics store and other releases read."""

import pytest

from odradek.client.filling.restore_id import (
    RESTORE_ID,
    BackupOrigin,
    Follower,
    RestoreId,
    TopicOrigin,
    restore_id_of,
)


@pytest.mark.parametrize(
    ("text", "origin"),
    [
        ("20270102T040000Z all 1f 7", BackupOrigin("20270102T040000Z", None, 31)),
        ("20270102T040000Z 5000 0 7", BackupOrigin("20270102T040000Z", 5000, 0)),
        ("migrate Mk-3_Q 00ff 7", TopicOrigin(Follower.MIGRATION, "Mk-3_Q", b"\0\xff")),
        ("standby all 10 7", TopicOrigin(Follower.STANDBY, "all", b"\x10")),
    ],
)
def test_the_stored_text_is_read_and_written(text, origin):
    assert restore_id_of({RESTORE_ID: text}) == RestoreId(origin, 7)
    assert str(RestoreId(origin, 7)) == text


@pytest.mark.parametrize("settings", [{}, {RESTORE_ID: ""}, {RESTORE_ID: "my own tool"}])
def test_an_open_topic_and_that_of_another_program_have_none(settings):
    assert restore_id_of(settings) is None
