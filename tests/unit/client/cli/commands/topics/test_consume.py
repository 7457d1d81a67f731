import json
import subprocess
import sys
from argparse import Namespace

import pytest

from odradek.client.cli import exits
from odradek.client.cli.commands.topics import consume as module
from odradek.client.cli.commands.topics.consume import printer_of
from odradek.client.records import TopicPartition


@pytest.fixture
def ten(odradek, tmp_path):
    """A topic with the values 0 to 9: even ones in partition 0, odd ones in partition 1."""
    if odradek("topic", "create", "c-ten", "-p", "2").code == exits.OK:
        (tmp_path / "ten").write_text(
            "".join(f"{number % 2} {1000 + number} {number}\n" for number in range(10))
        )
        assert odradek("produce", "c-ten", "-f", "%p %T %s\\n", str(tmp_path / "ten")).code == exits.OK
    return odradek


def _values(text):
    return sorted(int(line) for line in text.split())


@pytest.mark.parametrize(
    ("arguments", "values"),
    [
        (["-e"], list(range(10))),
        (["-o", "start", "-e", "-p", "1"], [1, 3, 5, 7, 9]),
        (["-o", "-2", "-e"], [6, 7, 8, 9]),
        (["-o", "+4", "-e"], [8, 9]),
        (["-o", "3", "-e"], [6, 7, 8, 9]),
        (["-o", "5", "-e"], []),
        (["-o", "@1007000", "-e"], []),
        (["-o", "@1970-01-01T00:00:01.005Z", "-e"], [5, 6, 7, 8, 9]),
        (["-o", "end", "-e"], []),
        (["-r", "-e"], list(range(10))),
        (["-p", "0", "-n", "2"], [0, 2]),
        (["-p", "0", "-p", "1", "-e"], list(range(10))),
        (["-g", "c-all", "-e"], list(range(10))),
        (["-g", "c-new", "--group-protocol", "consumer", "-e"], list(range(10))),
        (["-g", "c-late", "-o", "end", "-e"], []),
    ],
)
def test_where_it_begins_and_ends(ten, arguments, values):
    outcome = ten("consume", "c-ten", *arguments)
    assert (outcome.code, outcome.err) == (exits.OK, "")
    assert _values(outcome.out) == values


def test_a_group_goes_on_where_it_was(ten):
    first = _values(ten("consume", "c-ten", "-g", "c-group", "-n", "4").out)
    peeked = _values(ten("consume", "c-ten", "-g", "c-group", "-e", "--no-commit").out)
    rest = _values(ten("consume", "c-ten", "-g", "c-group", "-e").out)
    assert len(first) == 4 and peeked == rest and sorted(first + rest) == list(range(10))
    assert json.loads(ten("group", "describe", "c-group", "-o", "json").out)[0]["lag"] == 0


@pytest.mark.ci
def test_no_commit_does_not_store_a_start_at_the_end(ten):
    assert ten("consume", "c-ten", "-g", "c-peek", "-o", "end", "-e", "--no-commit").out == ""
    assert _values(ten("consume", "c-ten", "-g", "c-peek", "-e").out) == list(range(10))


@pytest.mark.ci
def test_a_group_goes_on_behind_what_a_closed_pipe_took(ten):
    command = "import sys; from odradek.node.cli import main; sys.exit(main())"
    arguments = [sys.executable, "-c", command, "consume", "c-ten", "-g", "c-pipe"]
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as consume:
        assert consume.stdout is not None and consume.stderr is not None
        first = consume.stdout.read(2)
        consume.stdout.close()
        assert (consume.stderr.read(), consume.wait(60)) == (b"", exits.OK)
    rest = _values(ten("consume", "c-ten", "-g", "c-pipe", "-e").out)
    assert sorted([int(first), *rest]) == list(range(10))


def test_how_it_is_printed(ten):
    one = ("consume", "c-ten", "-p", "1", "-o", "2", "-n", "1")
    assert ten(*one, "-f", "%t/%p@%o %T %s\\n").out == "c-ten/1@2 1005 5\n"
    assert json.loads(ten(*one, "-f", "json").out)["value"] == "5"
    assert ten(*one, "--pretty").out == "c-ten/1 @2  1970-01-01T00:00:01.005Z\n  5\n"
    with pytest.raises(ValueError, match="allowed"):
        printer_of("%q")


def test_what_is_not_there(ten):
    assert ten("consume", "c-ghost", "-e").code == exits.NOT_FOUND
    assert ten("consume", "c-gh.*", "-r", "-e").code == exits.NOT_FOUND
    assert ten("consume", "c-ten", "-p", "7").code == exits.NOT_FOUND
    assert ten("consume", "c-ten", "-g", "g", "-p", "0").code == exits.USAGE
    assert ten("consume", "c-ten", "-n", "0").code == exits.USAGE
    beyond = ten("consume", "c-ten", "-p", "0", "-o", "99", "-n", "1")
    assert beyond.code == exits.FAILED and "OFFSET_OUT_OF_RANGE" in beyond.err
    beyond = ten("consume", "c-ten", "-o", "99", "-e")
    assert (beyond.code, beyond.out) == (exits.OK, "")
    assert "no offset 99: c-ten/0 ends at 5, c-ten/1 ends at 5" in beyond.err


@pytest.mark.parametrize("arguments", [[], ["-g", "c-monitor"]])
def test_the_offsets_topic_names_what_reads_it(odradek, arguments):
    outcome = odradek("consume", "__consumer_offsets", *arguments)
    assert outcome.code == exits.NOT_FOUND
    assert "kafka-console-consumer" in outcome.err and "odradek group describe" in outcome.err


def test_an_empty_group_is_refused(ten):
    outcome = ten("consume", "c-ten", "-e", "-g", "")
    assert outcome.code == exits.USAGE and "leave -g out" in outcome.err


async def test_a_node_that_sends_nothing_is_no_end(monkeypatch):
    class SilentConsumer:
        assignment = frozenset({TopicPartition("t", 0)})

        async def poll(self, **_):
            return []

        def position(self, _):
            return 7

    monkeypatch.setattr(module, "_IDLE_POLLS", 2)
    options = Namespace(pretty=True, num=None, group=None)
    consumer = SilentConsumer()
    await module._print_records(options, consumer, {TopicPartition("t", 0): 7}, None)
    with pytest.raises(exits.CommandError, match=r"output is incomplete: .* from t/0"):
        await module._print_records(options, consumer, {TopicPartition("t", 0): 8}, None)


@pytest.mark.ci
def test_an_offset_whose_record_is_deleted(odradek, tmp_path):
    (tmp_path / "in").write_bytes(b"a\nb\nc\n")
    odradek("produce", "c-trimmed", "-p", "0", str(tmp_path / "in"))
    odradek("topic", "trim-prefix", "c-trimmed", "-o", "2", "--yes")
    gone = odradek("consume", "c-trimmed", "-o", "1", "-e")
    assert gone.code == exits.FAILED and "no offset 1: c-trimmed/0 begins at 2" in gone.err
    assert odradek("consume", "c-trimmed", "-o", "2", "-e").out == "c\n"


def test_the_options_of_kafkas_consumer_work(odradek):
    assert odradek("topic", "create", "as-in-kafka").code == 0
    assert odradek("consume", "as-in-kafka", "--from-beginning", "--max-messages", "1", "-e").code == 0
