"""Definitions files as people save them."""

import asyncio
import json
import subprocess
import sys

import pytest

from odradek.common.slices import finish
from odradek.node.definitions.reading import child_process
from odradek.node.definitions.reading.child_process import parse_sent
from odradek.node.definitions.reading.document import parse_document
from odradek.node.definitions.reading.errors import UnreadableError
from odradek.node.definitions.reading.files import files_at, parse_files
from odradek.node.definitions.sections import Section, contents_of
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX

QUEUE = {"name": "bäd", "arguments": {"country": "no", "zip": "01234", "n": 5, "long": "x" * 3000}}
AS_JSON = json.dumps({"bindings": None, "users": {}, "queues": [QUEUE]}, indent=1, ensure_ascii=False)
AS_YAML = f"""x-shared: &shared {{country: no, n: 4}}
bindings:
queues:  # the only one

  - name: bäd
    arguments: {{<<: *shared, zip: 01234, n: 5, long: {"x" * 3000}}}
"""


@pytest.mark.parametrize("text", [AS_JSON, AS_YAML], ids=["json", "yaml"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_each_form_gives_the_same_entries(text, encoding, line_end):
    contents = finish(contents_of({"": parse_document(text.replace("\n", line_end).encode(encoding))}))
    assert contents.entries[Section.QUEUES] == [(QUEUE, "queues[0]")]
    assert not contents.strays


def test_yaml_changes_no_name_and_no_password():
    texts = ["no", "On", "010", "0x1f", "1_000", "1:30", "2024-01-01", "1e3", ".inf", "=", "+1"]
    document = parse_document(f"a: [{', '.join(texts)}, '7', !!str 7]\n1: [true, ~, -7, 1.5]".encode())
    assert document == {"a": [*texts, "7", "7"], "1": [True, None, -7, 1.5]}


def aliases(first, each, count):
    """Each anchor has the one before it in place of its `@`."""
    further = (f"x-{n}: &a{n} {each.replace('@', f'*a{n - 1}')}" for n in range(1, count))
    return "\n".join([f"x-0: &a0 {first}", *further]).encode()


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b" \n", "the file is empty"),
        (b"# nothing", "expected definitions"),
        (b"[]", "expected definitions"),
        (b'{"queues": [\n {"name": "a" "b"}]}', "line 2, column 15: Expecting ','"),
        (b'// all\n{"queues": []}', "line 1, column 1: .* JSON has no comments"),
        (b'{"queues": [{},]}', "line 1, column 1.: .*comma"),
        (b'{"queues": [],\n"queues": [{}]}', "two different values for 'queues'"),
        (b'{"users": [{"password": "a", "password": "b", "name": "u"}]}', "entry 'u' has two .* 'password'$"),
        (b'{"queues": [' + b"[" * 100_000, "nested more than"),
        (b'{"queues": [' + b"[" * 50 + b"]" * 51 + b"}", r"queues\[0\]: values are nested more than"),
        (b'{"queues": [1, "' + b"a" * 300_000 + b'"]}', r"queues\[1\] has more than 262144 characters"),
        (b'{"queues": [' + b"1," * 200_000 + b"1]}", "more than 200000 entries"),
        (b'{"queues": [\n"b\xe4d"]}', "line 2 is not UTF-8"),
        ('{"queues": []}'.encode("utf-16-le"), "line 1 is not UTF-8"),
        (b"queues:\n  - name: a\n   durable: true", "line 3, column 4"),
        (b"queues:\n  - name: a\n    name: b", "line 3, column 5: 'name' is given twice"),
        (b"bindings:\n  - routing_key: #", "put a key like '#' in quotes"),
        (b"bindings:\n  - routing_key: *.paid", "begins with \\* in quotes"),
        (b"queues: [{name: {{ name }}}]", "a key must be a text"),
        (b"users: [{password: !hunter }]", "column 20: tags are not supported: [^:]* quotes$"),
        ("users: [{name: zoë, password: ! hunter}]".encode(), "column 31: tags are not supported"),
        (b"queues: [!!map a]", "tags are not supported"),
        (b"queues: &a [*a]", "recursive"),
        (b"queues: []\n---\nqueues: []", "expected a single document"),
        (b"queues:\n" + b"- " * 100_000, "nested more than"),
        (b"queues: \1", "line 1: "),
        (aliases("1", "[@, @, @, @, @, @, @, @, @, @]", 12), "with those of its aliases"),
        (aliases("1", "[@]", 100), "nested more than"),
        (aliases("a" * 200_000, f"[{'@,' * 200}]", 2), "aliases stand for, definitions may have 32 MiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_error_says_where_and_why(content, message):
    with pytest.raises(UnreadableError, match=message):
        parse_document(content)


@pytest.fixture
def children(monkeypatch):
    started, start = [], subprocess.Popen
    monkeypatch.setattr(subprocess, "Popen", lambda *a, **k: started.append(start(*a, **k)) or started[-1])
    return started


async def test_a_child_gives_the_same_document_and_the_same_error(children):
    assert await parse_sent(AS_JSON.encode()) == json.loads(AS_JSON) and not children
    assert await parse_sent(AS_YAML.encode()) == parse_document(AS_YAML.encode()) and children
    with pytest.raises(UnreadableError, match="line 2, column 1: 'a' is given twice"):
        await parse_sent(b"a: 1\na: 2")


async def test_one_child_runs_at_a_time_and_none_outlives_its_request(children, monkeypatch):
    first, second = (asyncio.create_task(parse_sent(b"a: [" + b"1," * 10**6 + b"]")) for _ in range(2))
    await asyncio.sleep(0)
    assert len(children) == 1
    monkeypatch.setattr(child_process, "_TIME_MAX_S", 0)
    first.cancel()
    with pytest.raises(UnreadableError, match="cannot be read within 0 s"):
        await second
    assert [bool(child.wait()) for child in children] == [True, True]


@pytest.mark.ci
@pytest.mark.skipif(sys.platform != "linux", reason="other systems do not limit the child's memory")
async def test_a_child_has_limited_memory():
    fields = ", ".join(f"k{n}: 1" for n in range(10_000))
    with pytest.raises(UnreadableError, match="512 MiB of memory"):
        await parse_sent(aliases(f"{{{fields}}}", "{<<: @}", 5000))


def test_a_folder_gives_its_files_in_order_and_nothing_beyond_the_limit(tmp_path):
    with pytest.raises(UnreadableError, match="has no file"):
        files_at(str(tmp_path))
    for name in ("b.yaml", "a.json", ".hidden.json", "README.md"):
        (tmp_path / name).write_text('{"queues": [{}]}')
    places = [
        entry.place
        for entry in finish(contents_of(parse_files(files_at(str(tmp_path))))).entries[Section.QUEUES]
    ]
    assert places == ["a.json: queues[0]", "b.yaml: queues[0]"]
    with (tmp_path / "c.json").open("wb") as file:
        file.truncate(DEFINITIONS_BYTES_MAX)
    with pytest.raises(UnreadableError, match="may have 32 MiB"):
        files_at(str(tmp_path))
