"""Definitions files as people save them."""

import json

import pytest

from odradek.common.slices import finish
from odradek.node.definitions.importing import read_definitions
from odradek.node.definitions.reading import yaml_text
from odradek.node.definitions.reading.document import UnreadableError
from odradek.node.definitions.reading.files import DefinitionsFile, files_at
from odradek.node.definitions.sections import Section
from odradek.proto.definitions import DEFINITIONS_BYTES_MAX

QUEUE = {"name": "bäd", "arguments": {"country": "no", "zip": "01234", "n": 5, "long": "x" * 3000}}
AS_JSON = json.dumps({"bindings": None, "users": {}, "queues": [QUEUE]}, indent=1, ensure_ascii=False)
AS_YAML = f"""x-shared: &shared {{country: no, n: 4}}
bindings:
queues:  # the only one

  - name: bäd
    arguments: {{<<: *shared, zip: 01234, n: 5, long: {"x" * 3000}}}
"""


def read(content):
    return finish(read_definitions([DefinitionsFile(content)]))


@pytest.mark.parametrize("text", [AS_JSON, AS_YAML], ids=["json", "yaml"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_each_form_gives_the_same_entries(text, encoding, line_end):
    contents = read(text.replace("\n", line_end).encode(encoding))
    assert contents.entries[Section.QUEUES] == [(QUEUE, "queues[0], line 5")]
    assert not contents.strays


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b" \n", "the file is empty"),
        (b"# nothing", "only comments"),
        (b"[]", "line 1, column 1: expected definitions"),
        (b'{"queues": [\n {"name": "a" "b"}]}', "line 2, column 15: expected ','"),
        (b'{"queues": [{ // a\n "a": 1,, }]}', "line 2, column"),
        (b'{"queues": [{}', "but the file ends"),
        (b'{"queues": []} {}', "column 16: expected the end"),
        (b'{"queues": [],\n"queues": []}', "line 2: 'queues' is already on line 1"),
        (b'{"queues": [{"name": "a", "name": "b"}]}', "two different values for 'name'"),
        (b'{"queues": [' + b"[" * 100_000, "nested too deeply"),
        (b'{"queues": ["' + b"a" * 300_000 + b'"]}', "more than 262144 characters"),
        (b'{"queues": [\n"b\xe4d"]}', "line 2 is not UTF-8"),
        (b"queues:\n  - name: a\n   durable: true", "line 3, column 4"),
        (b"queues:\n  - name: a\n    name: b", "line 3, column 5: 'name' is given twice"),
        (b"bindings:\n  - routing_key: #", "put a key like '#' in quotes"),
        (b"bindings:\n  - routing_key: *.paid", "begins with \\* in quotes"),
        (b"queues: [!!python/name:os.getcwd a]", "tags are not supported"),
        (b"queues: &a [*a]", "no anchor"),
        (b"queues: []\n---\nqueues: []", "second document"),
        (b"queues: " + b"[" * 100, "nested more than"),
        (b"queues: \1", "line 1: "),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_error_says_where_and_why(content, message):
    with pytest.raises(UnreadableError, match=message):
        read(content)


def test_json_may_have_comments_and_last_commas():
    contents = read(b'// all\n{"queues": [/* "a"\n */ {"name": "a,]//", "l": [1, /* 2 */], },\n],}')
    assert contents.entries[Section.QUEUES] == [({"name": "a,]//", "l": [1]}, "queues[0], line 3")]


def test_aliases_count_with_what_they_stand_for():
    levels = [f"x-{n}: &a{n} {{k: [{', '.join([f'*a{n - 1}'] * 10)}]}}" for n in range(1, 9)]
    with pytest.raises(UnreadableError, match="with those of its aliases"):
        finish(yaml_text.read_yaml("\n".join(["x-0: &a0 1", *levels])))


def test_a_folder_gives_its_files_in_order_and_nothing_beyond_the_limit(tmp_path):
    with pytest.raises(UnreadableError, match="has no file"):
        files_at(str(tmp_path))
    for name in ("b.yaml", "a.json", ".hidden.json", "README.md"):
        (tmp_path / name).write_text('{"queues": [{}]}')
    places = [
        entry.place for entry in finish(read_definitions(files_at(str(tmp_path)))).entries[Section.QUEUES]
    ]
    assert places == ["a.json: queues[0], line 1", "b.yaml: queues[0], line 1"]
    with (tmp_path / "c.json").open("wb") as file:
        file.truncate(DEFINITIONS_BYTES_MAX)
    with pytest.raises(UnreadableError, match="may have 32 MiB"):
        files_at(str(tmp_path))
