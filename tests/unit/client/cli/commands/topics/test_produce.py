import pytest

from odradek.client.cli import exits
from odradek.proto.kafka.partitioner import partition_for
from odradek.testing import BrokerThread


def _all(odradek, topic, template="%k=%s;"):
    return odradek("consume", topic, "-e", "-f", template).out


def test_lines_keys_headers_compression(odradek, tmp_path):
    odradek("topic", "create", "p-lines", "-p", "1")
    (tmp_path / "in").write_bytes(b"a:1\nb:2\nno key\n")
    written = odradek("produce", "p-lines", "-K:", "-H", "h=1", "-z", "zstd", "-v", str(tmp_path / "in"))
    assert (written.code, written.out) == (exits.OK, "p-lines/0@0\np-lines/0@1\np-lines/0@2\n")
    assert _all(odradek, "p-lines", "%k=%s %h;") == "a=1 h=1;b=2 h=1;=no key h=1;"


@pytest.mark.ci
def test_an_equals_sign_between_key_and_value(odradek, tmp_path):
    (tmp_path / "in").write_bytes(b"a=1\n")
    for arguments in (["-K="], ["-K", "="], ["--key-delimiter", "="]):
        assert odradek("produce", "p-equals", *arguments, str(tmp_path / "in")).code == exits.OK
    assert _all(odradek, "p-equals") == "a=1;" * 3
    assert odradek("produce", "p-equals", "-K", "", str(tmp_path / "in")).code == exits.USAGE


@pytest.mark.ci
def test_whole_files_and_a_key_behind_them(odradek, tmp_path):
    odradek("topic", "create", "p-whole", "-p", "1")
    (tmp_path / "in").write_bytes(b"1\n2\n")
    assert odradek("produce", "p-whole", "--whole-files", str(tmp_path / "in"), "-k", "K").code == exits.OK
    assert odradek("produce", "p-whole", "--whole-files", "-k", "L", str(tmp_path / "in")).code == exits.OK
    assert _all(odradek, "p-whole") == "K=1\n2\n;L=1\n2\n;"


@pytest.mark.ci
def test_a_template_names_topics_and_partitions(odradek, tmp_path):
    for topic in ("p-one", "p-two"):
        odradek("topic", "create", topic, "-p", "2")
    (tmp_path / "in").write_bytes(b"p-one 1 17 x\np-two 0 18 \n")
    template = "%t %p %T %s\\n"
    done = odradek("produce", "-", "-f", template, "--empty-is-tombstone", str(tmp_path / "in"))
    assert done.code == exits.OK
    assert _all(odradek, "p-one", template) == "p-one 1 17 x\n"
    assert _all(odradek, "p-two", "%p %T %S") == "0 18 -1"
    no_topic = odradek("produce", "-", str(tmp_path / "in"))
    assert no_topic.code == exits.USAGE and "name a topic" in no_topic.err
    (tmp_path / "in").write_bytes(b" 1 17 x\n")
    assert odradek("produce", "-", "-f", template, str(tmp_path / "in")).code == exits.USAGE


def test_times_of_records(odradek, tmp_path):
    odradek("topic", "create", "p-times", "-p", "1")
    (tmp_path / "in").write_bytes(b"a\n")
    for time in ("-1", "17", "2026-01-31", "1769817600", "1769817600000000", "-1h"):
        assert odradek("produce", "p-times", "-T", time, str(tmp_path / "in")).code == exits.OK
    *known, hour_ago = _all(odradek, "p-times", "%T;").split(";")[:-1]
    assert known == ["-1", "17", *["1769817600000"] * 3]
    assert int(hour_ago) > 1769817600000
    wrong = odradek("produce", "p-times", "-T", "noon", str(tmp_path / "in"))
    assert wrong.code == exits.USAGE and "'noon' is not a time" in wrong.err


@pytest.mark.ci
def test_a_topic_is_copied_as_json(odradek, tmp_path):
    odradek("topic", "create", "p-json", "-p", "3")
    (tmp_path / "in").write_bytes(b"2|17|a=1|x\xff\n0|18||\n1|19||z\n")
    odradek("produce", "p-json", "-f", "%p|%T|%h|%s\\n", "--empty-is-tombstone", str(tmp_path / "in"))
    (tmp_path / "json").write_text(odradek("consume", "p-json", "-e", "-f", "json").out)
    template = "%p %T %K %S %h;"
    records = sorted(_all(odradek, "p-json", template).split(";"))
    odradek("topic", "create", "p-json-copy", "-p", "3")
    copied = odradek("produce", "p-json-copy", "-f", "json", str(tmp_path / "json"))
    assert (copied.code, copied.err) == (exits.OK, "")
    assert sorted(_all(odradek, "p-json-copy", template).split(";")) == records

    odradek("topic", "create", "p-json-small", "-p", "1")
    fewer = odradek("produce", "p-json-small", "-f", "json", str(tmp_path / "json"))
    assert fewer.code == exits.OK and "p-json-small has no partition" in fewer.err
    assert sorted(_all(odradek, "p-json-small", "%p %T;").split(";")) == ["", "0 17", "0 18", "0 19"]

    odradek("topic", "add-partitions", "p-json", "-n", "2")
    created = odradek("produce", "p-json-new", "-f", "json", str(tmp_path / "json"))
    assert "p-json-new was created with 5 partitions" in created.err and "cleanup.policy" in created.err

    odradek("topic", "delete", "p-json")
    assert odradek("produce", "-", "-f", "json", str(tmp_path / "json")).code == exits.OK
    assert sorted(_all(odradek, "p-json", template).split(";")) == records

    odradek("produce", "p-json-copy", "-f", "json", "-p", "1", "-T", "5", str(tmp_path / "json"))
    assert _all(odradek, "p-json-copy", "%p %T;").count("1 5;") == 3


def test_a_partitioner_places_the_keys_of_a_copy(odradek, tmp_path):
    odradek("topic", "create", "p-wider", "-p", "6")
    (tmp_path / "in").write_text("".join(f'{{"key":"{n}","value":"","partition":0}}\n' for n in range(9)))
    command = ("produce", "p-wider", "-f", "json", str(tmp_path / "in"))
    assert odradek(*command, "--partitioner", "murmur2").code == exits.OK
    placed = sorted(_all(odradek, "p-wider", "%k=%p ").split())
    assert placed == [f"{n}={partition_for(b'%d' % n, 6)}" for n in range(9)]
    keyed = odradek(*command, "-k", "other")
    assert keyed.code == exits.FAILED and "it has a key, but -k" in keyed.err


@pytest.mark.parametrize(
    "flags",
    ["-f %t,%s;", "-f %k,%s; -k k", "-f %p,%s; -p 0", "-f %p,%s; --partitioner crc32", "-f %T,%s; -T -1h",
     "--tombstone -k k -f json"],
)  # fmt: skip
def test_an_option_that_would_have_no_effect_is_refused(alone, flags):
    assert alone("produce", "p-any", *flags.split()).code == exits.USAGE


def test_a_csv_file_is_written_whole_or_not_at_all(odradek, tmp_path):
    odradek("topic", "create", "p-csv", "-p", "1")
    (tmp_path / "in").write_bytes(b'id;note\r\na;"x;y"\r\nb;caf\xe9\r\nc\r\n')
    command = ("produce", "p-csv", "-f", "csv", "--key-column", "id", str(tmp_path / "in"))
    refused = odradek(*command)
    assert refused.code == exits.FAILED and "nothing was written" in refused.err and "line 3" in refused.err
    written = odradek(*command, "--encoding", "cp1252", "--skip-bad")
    assert written.code == exits.OK and "records skipped: 1; the first: line 4" in written.err
    assert _all(odradek, "p-csv") == 'a={"id":"a","note":"x;y"};b={"id":"b","note":"café"};'
    for wrong in (("-k", "k"), ("--encoding", "klingon"), ("--delimiter", ";;"), ("-f", "json")):
        assert odradek(*command, *wrong).code == exits.USAGE


def test_tombstones(odradek):
    assert odradek("produce", "p-tomb", "--tombstone").code == exits.USAGE
    assert odradek("produce", "p-tomb", "--tombstone", "-k", "k").code == exits.OK
    assert _all(odradek, "p-tomb", "%k %S") == "k -1"


def test_what_was_wrong_is_said(odradek, tmp_path):
    odradek("topic", "create", "p-wrong", "-p", "1", "-c", "max.message.bytes=2000")
    (tmp_path / "in").write_bytes(b"0 a\nx b\n")
    name = str(tmp_path / "in")
    partly = odradek("produce", "p-wrong", "-f", "%p %s\\n", name)
    assert partly.code in (exits.PARTLY, exits.FAILED) and "line 2 of the input" in partly.err
    assert odradek("produce", "p-wrong", "-p", "5", name).code == exits.NOT_FOUND
    (tmp_path / "in").write_bytes(b"0 a\n1 b\n")
    missing = odradek("produce", "p-wrong", "-f", "%p %s\\n", name)
    assert missing.code == exits.PARTLY and "topic p-wrong has no partition 1: it has 0 to 0" in missing.err
    none = odradek("produce", "p-wrong", name, str(tmp_path / "none"))
    assert none.code == exits.FAILED and "none: No such file" in none.err and "written: 0" in none.err
    assert odradek("produce", "p-wrong", "--delivery-timeout", "0", name).code == exits.USAGE
    assert odradek("produce", "p-wrong", "-K:", "-k", "k", name).code == exits.USAGE
    assert odradek("produce", "p-wrong", "-K:", "--whole-files", name).code == exits.USAGE
    (tmp_path / "in").write_bytes(b"small\n" + bytes(3000))
    large = odradek("produce", "p-wrong", "-k", "k", name)
    assert large.code in (exits.PARTLY, exits.FAILED) and "MESSAGE_TOO_LARGE" in large.err


@pytest.mark.ci
def test_a_bad_row_ends_the_input_behind_the_rows_before_it(odradek, tmp_path):
    odradek("topic", "create", "p-rows", "-p", "1")
    (tmp_path / "in").write_bytes(b"a\t1\nb 2\nc\t3\n")
    partly = odradek("produce", "p-rows", "-f", "%k\\t%s\\n", str(tmp_path / "in"))
    assert partly.code == exits.PARTLY and "line 2 of the input" in partly.err
    assert "records written: 1" in partly.err
    assert _all(odradek, "p-rows") == "a=1;"
    skipped = odradek("produce", "p-rows", "-f", "%k\\t%s\\n", "--skip-bad", str(tmp_path / "in"))
    assert skipped.code == exits.OK and "records skipped: 1; the first: line 2 of" in skipped.err
    assert _all(odradek, "p-rows") == "a=1;a=1;c=3;"
    assert odradek("produce", "p-rows", "--skip-bad", str(tmp_path / "in")).code == exits.USAGE


@pytest.mark.ci
def test_a_compacted_topic_says_that_it_needs_keys(odradek, tmp_path):
    odradek("topic", "create", "p-keys", "-p", "1", "-c", "cleanup.policy=compact")
    (tmp_path / "in").write_bytes(b"a:1\n\nb:2\n")
    assert odradek("produce", "p-keys", "-K:", str(tmp_path / "in")).code == exits.OK
    assert _all(odradek, "p-keys") == "a=1;b=2;"
    (tmp_path / "in").write_bytes(b"a:1\nno key\n")
    refused = odradek("produce", "p-keys", "-K:", str(tmp_path / "in"))
    assert refused.code == exits.PARTLY and "line 2 of the input has no key" in refused.err
    assert _all(odradek, "p-keys") == "a=1;b=2;a=1;"
    refused = odradek("produce", "p-keys", str(tmp_path / "in"))
    assert refused.code == exits.FAILED and "without a key" in refused.err


def test_a_topic_that_will_not_come(alone):
    with BrokerThread(settings={"auto.create.topics.enable": False}, grpc=True) as broker:
        outcome = alone("produce", "p-typo", "-k", "k", "--tombstone", "-s", broker.grpc_servers)
    assert outcome.code == exits.NOT_FOUND
    assert outcome.err.count("\n") == 1 and "odradek topic create p-typo" in outcome.err


def test_options_for_a_queue(odradek, tmp_path):
    (tmp_path / "in").write_bytes(b"a\n")
    odradek("topic", "create", "p-queue", "-c", "odradek.queue.enable=true")
    odradek("topic", "create", "p-plain")

    def produce(topic, flags):
        return odradek("produce", topic, str(tmp_path / "in"), *flags.split())

    assert produce("p-queue", "--delay 1h --ttl 90s --priority 0 --tenant t --route a.b").code == exits.OK
    for wrong in ("--delay 60", "--ttl 0", "--priority 8", "--delay 1s --deliver-at 2030-01-01"):
        assert produce("p-queue", wrong).code == exits.USAGE
    assert _all(odradek, "p-queue", "%h").replace("odradek.", "") == (
        "delay.ms=3600000,ttl.ms=90000,priority=0,tenant=t,route=a.b"
    )
    refused = produce("p-plain", "--deliver-at 2030-01-01")
    assert refused.code == exits.FAILED and "odradek queue create p-plain" in refused.err


@pytest.mark.ci
def test_a_file_without_line_ends_is_refused_and_a_large_record_is_not(odradek, tmp_path):
    odradek("topic", "create", "p-large", "-p", "1")
    with open(tmp_path / "in", "wb") as file:
        file.write(b"a" * 5_000_000 + b"\nimage")
        file.truncate(100_000_000)
    done = odradek("produce", "p-large", "-z", "gzip", str(tmp_path / "in"))
    assert done.code == exits.PARTLY and "records written: 1" in done.err
    assert "line 2 of the input: there is no '\\n' in 64 MiB" in done.err
