"""`odradek schema` and `odradek consume --decode`, with a node and a stand-in for other registries."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from urllib.parse import parse_qsl, unquote
from uuid import uuid4

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from tests.support.clients.schema_registry import Rest
from tests.support.security.pki import Authority
from tests.support.security.secured import PASSWORDS, basic, secured

from odradek.client.cli import exits
from odradek.client.schemas import importing
from odradek.client.schemas.registry import RegistryClient
from odradek.client.sync import Producer
from odradek.testing import BrokerThread
from odradek.v1.log_service_pb2 import TopicMetadata

HTTP = {"odradek.http.listener": "127.0.0.1:0"}


def record(name, **fields):
    listed = [{"name": field, "type": kind} for field, kind in fields.items()]
    return json.dumps({"type": "record", "name": name, "fields": listed}, indent=1)


@pytest.fixture
def broker(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    with BrokerThread(settings=HTTP, grpc=True) as broker:
        monkeypatch.setenv("ODRADEK_SERVER", broker.grpc_servers)
        yield broker


@pytest.fixture
def schema(alone):
    def run(command, code=exits.OK):
        done = alone("schema", *command.split())
        assert done.code == code and "a bug" not in done.err, done
        return json.loads(done.out) if "-o json" in command else done.out + done.err

    return run


class Source(BaseHTTPRequestHandler):
    """Answers only GET. Its list of schemas has pages of two, is like Karapace's, or is missing."""

    def do_GET(self):
        server, (path, _, query) = self.server, self.path.partition("?")
        server.logins.add(self.headers["authorization"])
        asked = dict(parse_qsl(query))
        is_inverted = (server.listing, path) == ("karapace", "/schemas")
        seen = [
            one
            for one in server.versions
            if (asked.get("deleted") == "true") != is_inverted or one["id"] not in server.deleted
        ]
        match [unquote(part) for part in path.split("/")[1:]]:
            case ["schemas"]:
                found = {"pages": seen[int(asked["offset"]) :][:2], "karapace": seen}.get(server.listing)
            case ["subjects"]:
                found = list({one["subject"] for one in seen})
            case ["subjects", subject, "versions", *number]:
                own = {one["version"]: one for one in seen if one["subject"] == subject}
                found = own.get(int(number[0])) if number else list(own)
            case _:
                found = server.settings.get(path)
        self.send_response(404 if found is None else 200)
        self.end_headers()
        hidden = "guid" if self.headers["confluent-accept-unknown-properties"] else "hidden"
        self.wfile.write(json.dumps(found).replace("guid", hidden).encode())

    def log_message(self, *_):
        pass


def version(subject, number, schema_id, text, **more):
    return {"subject": subject, "version": number, "id": schema_id, "schema": text, **more}


@pytest.fixture
def source():
    with ThreadingHTTPServer(("127.0.0.1", 0), Source) as server:
        money = [{"name": "Money", "subject": "z/ü money", "version": 3}]
        server.versions = [
            version("a", 1, 7, '"int"'),
            version("a", 4, 2, record("Order", price="Money"), references=money),
            version("z/ü money", 3, 9, record("Money", cents="long")),
        ]
        server.settings = {
            "/config": {"compatibilityLevel": "FULL"},
            "/config/a": {"compatibilityLevel": "NONE", "compatibilityPolicy": "LENIENT"},
            "/mode/a": {"mode": "READONLY"},
        }
        server.deleted, server.logins, server.listing = {7}, set(), "pages"
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def assert_copied(schema, source, broker):
    listed = schema("list --deleted -o json")
    assert {(one["subject"], one["version"], one["id"], one["deleted"]) for one in listed} == {
        (one["subject"], one["version"], one["id"], one["id"] in source.deleted) for one in source.versions
    }
    rest = Rest(broker.schema_registry_url)
    assert {path: rest(f"GET {path}") for path in source.settings} == source.settings


def test_schemas_are_registered_checked_and_read(broker, schema, alone, tmp_path):
    first = record("Order", id="long")
    (tmp_path / "first.json").write_text(first, "utf-16", newline="\r\n")
    (tmp_path / "next.avsc").write_text(record("Order", id="long", note="string"), "utf-8-sig")
    (tmp_path / "outer.avsc").write_text(record("Outer", order="Order"))
    assert "--allow-new" in schema("check a/b first.json", exits.NOT_FOUND)
    assert "no versions yet" in schema("check a/b first.json --allow-new")
    assert "Order" in schema("check a outer.avsc --allow-new", exits.FAILED)
    assert schema("register a/b first.json") == "a/b: version 1, id 1\n"
    for verb in "check", "register":
        assert "note" in schema(f"{verb} a/b next.avsc", exits.FAILED)
    assert schema("register a outer.avsc --reference Order=a/b:1 -o json")["id"] == 2
    assert schema("get a/b") == schema("get --id 1") == f"{first}\n"
    assert [one["id"] for one in schema(f"list a -o json --registry {broker.schema_registry_url}")] == [2]
    assert alone("completion", "words", "--", "schema", "get", "").out == "a\na/b\n"
    for command in "get b", "get a --version 2", "get --id 3", "list b":
        schema(command, exits.NOT_FOUND)
    for command in (
        "get",
        "get a --id 1",
        "check a first.json --reference x",
        "list --registry ftp://127.0.0.1",
    ):
        schema(command, exits.USAGE)


@pytest.mark.ci
def test_the_registry_of_another_cluster_is_not_taken(broker, schema):
    port = broker.schema_registry_url.rpartition(":")[2]
    with BrokerThread(settings=HTTP | {"odradek.http.advertised.port": port}, grpc=True) as other:
        assert "another cluster" in schema(f"list -s {other.grpc_servers}", exits.UNREACHABLE)


@pytest.mark.ci
@pytest.mark.parametrize("listing", ["pages", "karapace", "none"])
def test_an_import_follows_its_source(broker, schema, source, listing):
    source.listing = listing
    assert "3 to copy, 1 to mark as deleted, 3 settings" in schema(f"import {source.url} --dry-run")
    assert schema("list --deleted -o json") == []
    schema(f"import {source.url}")
    assert_copied(schema, source, broker)
    source.versions.append(version("a", 5, 10, '"unknown"'))
    source.deleted |= {2, 9, 12}
    source.versions.append(version("a", 6, 12, '"bytes"'))
    assert "a version 5 is copied, but cannot be parsed" in schema(f"import {source.url}")
    assert_copied(schema, source, broker)
    assert schema(f"import {source.url}").endswith("0 copied, 0 marked as deleted, 0 settings changed\n")
    source.versions.append(
        version("b", 1, 11, '"X"', references=[{"name": "X", "subject": "x", "version": 1}])
    )
    assert "lacks a reference: b version 1" in schema(f"import {source.url}")


@pytest.mark.ci
def test_an_import_continues_after_an_interruption_at_each_change(broker, schema, source, alone, monkeypatch):
    call = RegistryClient.call

    async def interrupted(self, method, path, body=None):
        answer = await call(self, method, path, body)
        if path.endswith("import=true"):
            raise exits.CommandError("interrupted")
        return answer

    monkeypatch.setattr(RegistryClient, "call", interrupted)
    assert next(run for run in count() if run > 7 or not alone("schema", "import", source.url).code) in range(
        5, 8
    )
    assert_copied(schema, source, broker)


@pytest.mark.ci
def test_both_sides_can_register_and_a_conflict_changes_nothing(broker, schema, source, tmp_path):
    schema(f"import {source.url}")
    (tmp_path / "own.avsc").write_text('"string"')
    own_id, before = schema("register own own.avsc -o json")["id"], schema("list")
    source.versions.append(version("b", 1, 10, '"float"'))
    for other in (
        version("x", 1, own_id, '"long"'),
        version("x", 1, 11, '"long"', ruleSet={"domainRules": [{"name": "encrypt"}]}),
    ):
        source.versions[4:] = [other]
        assert f"{other['subject']} version 1" in schema(f"import {source.url}", exits.FAILED)
        assert schema("list") == before
    assert "2 copied" in schema(f"import {source.url} --drop-rules")


@pytest.mark.ci
def test_each_side_gets_only_its_own_login(schema, source, tmp_path, monkeypatch):
    ca = Authority(tmp_path)
    with BrokerThread(settings=secured(ca), grpc=True) as broker:
        own = {
            "SERVER": broker.grpc_servers,
            "TLS_CA": ca.file,
            "USERNAME": "root",
            "PASSWORD": PASSWORDS["root"],
        }
        for name, value in own.items():
            monkeypatch.setenv(f"ODRADEK_{name}", value)
        schema(f"import {source.url}")
        schema(f"get a --version 4 --registry {source.url}")  # a login for TLS is not sent as plain text
        assert source.logins == {None}
        assert "ODRADEK_SOURCE_PASSWORD" in schema(f"import {source.url} --source-username u", exits.USAGE)
        monkeypatch.setenv("ODRADEK_SOURCE_PASSWORD", PASSWORDS["alice"])
        schema(f"import {source.url} --source-username u")
        assert source.logins == {None, basic("u", PASSWORDS["alice"])}
        itself = f"import {broker.schema_registry_url} --source-username alice"
        assert "CERTIFICATE_VERIFY_FAILED" in schema(itself, exits.DENIED)
        assert "0 subjects" in schema(f"{itself} --source-tls-ca {ca.file}")
        wrong = itself.replace("://", "://root:hidden@")
        assert "hidden" not in schema(f"{wrong} --source-tls-ca {ca.file}", exits.DENIED)


@pytest.mark.ci
def test_consume_decodes_what_confluents_serializers_write(broker, alone):
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as registry:
        key, *values = [
            serializer(value, SerializationContext(f"t{number}", "value"))
            for number, (serializer, value) in enumerate(
                [
                    (AvroSerializer(registry, '"string"'), "anna"),
                    (AvroSerializer(registry, record("Order", id="long")), {"id": 2**63 - 1}),
                    (JSONSerializer('{"title": "T", "type": "object"}', registry), {"a": "ü"}),
                    (ProtobufSerializer(TopicMetadata, registry), TopicMetadata(error={"code": 3})),
                ]
            )
        ]
    alone("topic", "create", "t", "-p", "1")
    with Producer(broker.grpc_servers) as producer:
        for value in [*values, b"plain", None, b"\0\0\0\1\0?"]:
            producer.publish("t", value, key)
    done = alone("consume", "t", "-e", "--decode", "-f", "json")
    lines = [json.loads(line) for line in done.out.splitlines()]
    assert lines.pop(2)["value"]["error"]["code"] == 3
    assert [one["value"] for one in lines] == [{"id": 2**63 - 1}, {"a": "ü"}, "plain", None, "\0\0\0\1\0?"]
    assert (lines[0]["key"], lines[0]["value_schema_id"]) == ("anna", 2)
    assert done.err == f"odradek: t/0@5: the value is {lines[-1]['value_error']}\n" and "256" in done.err
    assert alone("consume", "t", "-n1", "--decode", "-f", "%k %s").out == '"anna" {"id":9223372036854775807}'
    wrong = alone("consume", "t", "-e", "--decode", "--registry", f"{broker.schema_registry_url}/wrong")
    assert wrong.code and not wrong.out


@pytest.mark.ci
def test_a_version_of_both_sides_has_both_ids(broker, schema, source):
    schema(command := f"import {source.url}")
    rest, guid = Rest(broker.schema_registry_url), str(uuid4())
    texts = {10: '{"type": "string"}', 11: '"long"'}
    for subject, text in ("same", '"string"'), ("other", '"float"'):
        texts[rest.add(subject, {"schema": text})] = text
    source.versions += [version("same", 1, 10, texts[10], guid=guid), version("other", 1, 11, texts[11])]
    source.deleted.add(11)
    for copied in 2, 0:
        report = schema(f"{command} -o json")
        assert report["copied"] == copied and report["warnings"][0].endswith(": other version 1")
    assert {one: rest(f"GET /schemas/ids/{one}")["schema"] for one in texts} == texts
    assert rest(f"GET /schemas/guids/{guid}")["id"] == 10
    assert rest("POST /subjects/other", {"schema": texts[11]})["id"] == 11
    assert schema("get other") == '"float"\n'
    source.versions.append(
        version("b", 1, 12, '"X"', references=[{"name": "X", "subject": "other", "version": 1}])
    )
    assert "other version 1 (it differs" in schema(command, exits.FAILED)
    assert (rest.add("other", {"schema": texts[11]}), rest.add("same", {"schema": texts[10]})) == (409, 10)
    assert rest("DELETE /subjects/other") == rest("DELETE /subjects/other?permanent=true")
    assert rest("GET /schemas/ids/11") == 40403


@pytest.mark.ci
def test_the_format_of_a_file_is_told_after_its_comments(broker, schema, tmp_path):
    (tmp_path / "a.json").write_text("/* a\n*/ // b\n" + record("A"))
    (tmp_path / "p.txt").write_text('// a\nsyntax = "proto3";\nmessage M {}\n', newline="\r")
    assert schema("register a a.json -o json")["type"] == "AVRO"
    assert schema("register p p.txt") and "\nmessage M" in schema("get p")
    for text in "protocol P {}", "type: object", "// nothing":
        (tmp_path / "other").write_text(text)
        assert "neither JSON nor Protobuf" in schema("register o other", exits.USAGE)


@pytest.mark.ci
def test_consume_reads_a_guid_in_a_header_and_leaves_number_keys_alone(broker, alone, monkeypatch):
    context, conf = (
        SerializationContext("t", "value", []),
        {"schema.id.serializer": header_schema_id_serializer},
    )
    with SchemaRegistryClient({"url": broker.schema_registry_url}) as registry:
        value = ProtobufSerializer(TopicMetadata, registry, conf)(TopicMetadata(error={"code": 3}), context)
    alone("topic", "create", "t", "-p", "1")
    with Producer(broker.grpc_servers) as producer:
        for day in range(20_000, 20_003):
            producer.publish("t", value, (day * 86_400_000).to_bytes(8), headers=context.headers)
    call, paths = RegistryClient.call, []
    monkeypatch.setattr(RegistryClient, "call", lambda *given: paths.append(given[2]) or call(*given))
    for options, warnings in ("--decode", 0), ("--decode-only value -f json", 0), ("--decode -f json", 3):
        done = alone("consume", "t", "-e", *options.split())
        assert (done.out.count('"code":3'), done.err.count("the key is")) == (3, warnings)
    assert paths.count("/v1/metadata/id") == 3


@pytest.mark.ci
def test_an_import_from_another_cluster_brings_every_id_of_a_version(broker, schema):
    with BrokerThread() as other:
        with_guids = {"confluent-accept-unknown-properties": "true"}
        source, target = (Rest(one.schema_registry_url, **with_guids) for one in (other, broker))

        def add(subject, schema_id, text, **more):
            body = {"schema": text, "id": schema_id, "version": 1}
            assert source.add(subject, body, "?import=true", **more) == schema_id

        def copied(*ids):
            report = schema(f"import {other.schema_registry_url} -o json")
            for schema_id in ids:
                assert target(f"GET /schemas/ids/{schema_id}") == source(f"GET /schemas/ids/{schema_id}")
            assert target("GET /schemas") == source("GET /schemas")
            return report["copied"]

        add("a", 9, record("A", n="int"))
        add("z", 1, record("Z"))
        add("a", 2, record("A", z="Z"), references=[{"name": "Z", "subject": "z", "version": 1}])
        assert (copied(9, 1, 2), copied()) == (2, 0)
        add("z", 3, record("Z", n="long"))
        add("b", 4, record("B", z="Z"), references=[{"name": "Z", "subject": "z", "version": 1}])
        assert (copied(3, 4), copied()) == (2, 0)
        guids = [str(uuid4()), str(uuid4())]
        for guid in guids:
            add("c", 5, record("C"), guid=guid)
        assert (copied(5), copied()) == (1, 0)
        assert [target(f"GET /schemas/guids/{guid}") for guid in guids] == [
            {"id": 5, "guid": guid, "schema": record("C")} for guid in guids
        ]


@pytest.mark.ci
def test_an_import_stops_if_the_cluster_takes_a_referenced_version_meanwhile(broker, schema, monkeypatch):
    target, check = Rest(broker.schema_registry_url), importing._check

    async def check_and_register(*arguments):
        found = await check(*arguments)
        target.add("money", {"schema": record("Money", refund="int")}, "?import=true", id=9)
        return found

    monkeypatch.setattr(importing, "_check", check_and_register)
    with BrokerThread() as other:
        source, money = Rest(other.schema_registry_url), {"name": "Money", "subject": "money", "version": 1}
        source.add("money", {"schema": record("Money", tax="int")})
        order = source.add("order", {"schema": record("Order", sum="Money")}, references=[money])
        assert "money version 1" in schema(f"import {other.schema_registry_url}", exits.FAILED)
        assert target(f"GET /schemas/ids/{order}") == 40403
