from odradek.client.cli import exits


def test_what_goes_is_shown_with_yes(odradek):
    odradek("topic", "create", "goes", "stays", "-p", "3")
    for _ in range(2):
        odradek("produce", "goes", "-k", "k", "--tombstone")
    odradek("group", "seek", "goes-group", "--to", "start", "-t", "goes/0", "-t", "stays")

    forgot = odradek("group", "offset-delete", "goes-group", "-t", "goes/0,1", "--yes")
    assert _rows(forgot.err) == [["PARTITION", "COMMITTED", "OFFSET", "LAG"], ["goes/0", "0", "0"]]
    gone = odradek("group", "delete", "goes-group", "-y")
    assert _rows(gone.err)[1] == ["goes-group", "empty", "0", "3"]
    gone = odradek("topic", "delete", "goes", "ghost", "--yes")
    assert (gone.code, gone.out) == (exits.PARTLY, "goes: deleted\n")
    assert _rows(gone.err)[:2] == [["TOPIC", "PARTITIONS", "RECORDS"], ["goes", "3", "2"]]
    odradek("profile", "create", "old", "--servers", "a:1,b:2")
    assert _rows(odradek("profile", "delete", "old", "-y").err)[1] == ["old", "no", "a:1,b:2", "odradek-cli"]


def _rows(printed):
    return [line.split() for line in printed.splitlines()]
