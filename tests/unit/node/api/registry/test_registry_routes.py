"""Confluent's REST API on one node."""

import json
import re
from uuid import uuid4

import pytest
from tests.support.clients.schema_registry import Rest, record

from odradek.testing import BrokerThread

CI = pytest.mark.ci


@pytest.fixture
def broker():
    with BrokerThread() as broker:
        yield broker


@pytest.fixture
def rest(broker):
    return Rest(broker.schema_registry_url)


def importing(subject, version=1, name="Inner"):
    return {"references": [{"name": name, "subject": subject, "version": version}]}


def test_equal_schemas_share_an_id_and_outlast_a_restart(broker, rest):
    assert rest("GET /subjects") == []
    reprinted = {"schema": json.dumps(json.loads(record("a")["schema"]), indent=2, sort_keys=True)}
    assert [rest.add("a%2Fb", one) for one in (record("a"), record("a", "b"), reprinted)] == [1, 2, 1]
    assert rest.add("c", reprinted, "?normalize=False", id=-1, version=0, references=None) == 1
    first = {"subject": "a/b", "version": 1, "id": 1} | record("a")
    assert rest("POST /subjects/a%2Fb", reprinted) == first
    assert (rest("POST /subjects/c", record()), rest("POST /subjects/d", record())) == (40403, 40401)
    broker.advance_clock(10 * 365 * 86400)
    broker.restart()
    for path, expected in {
        "subjects/?deleted=False&offset=0&limit=-1": ["a/b", "c"],
        "subjects?offset=1": ["c"],
        "subjects?subjectPrefix=:*:a": ["a/b"],
        "subjects/a%2Fb/versions": [1, 2],
        "subjects/a%2Fb/versions/1": first,
        "subjects/a%2Fb/versions/-1/schema": json.loads(record("a", "b")["schema"]),
        "subjects/c/versions/2": 40402,
        "subjects/c/versions/0": 42202,
        "subjects/d/versions/latest": 40401,
        "schemas?limit=1": [first],
        "schemas/ids/1": record("a"),
        "schemas/ids/1/subjects": ["a/b", "c"],
        "schemas/ids/2/versions": [{"subject": "a/b", "version": 2}],
        "schemas/ids/3": 40403,
        "associations/resources/-/c": 404,
    }.items():
        assert rest(f"GET /{path}") == expected, path
    assert [one["id"] for one in rest("GET /schemas?latestOnly=true")] == [2, 1]


@CI
def test_each_level_compares_its_directions_and_versions(rest):
    assert rest("POST /compatibility/subjects/s/versions/latest", record()) == {"is_compatible": True}
    rest("PUT /config/s", {"compatibility": "none"})
    rest.add("s", record(old="long", new="long"))
    rest.add("s", record("old", new="long"))
    narrower, wider, same = (record("old", "more", new=kind) for kind in ("int", "double", "long"))
    candidates = {"narrower": narrower, "wider": wider, "same": same, "without": record(new="long")}
    for level, allowed in {
        "NONE": "narrower wider same without",
        "BACKWARD": "wider same without",
        "FORWARD": "narrower same without",
        "FULL": "same without",
        "BACKWARD_TRANSITIVE": "without",
        "FORWARD_TRANSITIVE": "narrower same",
        "FULL_TRANSITIVE": "",
    }.items():
        assert rest("PUT /config/s", {"compatibility": level}) == {"compatibility": level}
        check = "POST /compatibility/subjects/s/versions/"
        assert [
            name for name, one in candidates.items() if rest(check, one)["is_compatible"]
        ] == allowed.split()
    assert rest("POST /compatibility/subjects/s/versions/2?verbose=True", same)["messages"] == []
    assert rest.add("s", same) == 409 and "version 1" in rest.message and "old" in rest.message


@CI
def test_a_deleted_schema_stays_readable_and_its_id_never_comes_again(rest):
    rest.add("s", record())
    rest.add("s", record("a"))
    rest("PUT /config/s", {"compatibility": "FULL"})
    for line, expected in [
        ("DELETE /subjects/s/versions/2?permanent=true", 40407),
        ("DELETE /subjects/s/versions/latest", 2),
        ("DELETE /subjects/s/versions/2", 40406),
        ("GET /subjects/s/versions/2", 40402),
        ("GET /subjects/s/versions?deletedOnly=true", [2]),
        ("GET /schemas/ids/2", record("a")),
        ("GET /config/s", {"compatibilityLevel": "FULL"}),
        ("DELETE /subjects/s?permanent=true", 40405),
        ("DELETE /subjects/s", [1]),
        ("DELETE /subjects/s", 40404),
        ("GET /config/s", {"compatibilityLevel": "FULL"}),
        ("GET /subjects", []),
        ("GET /subjects?deleted=true", ["s"]),
    ]:
        assert rest(line) == expected, line
    assert (rest.add("s", record()), rest("DELETE /subjects/s")) == (1, [3])
    assert rest("DELETE /subjects/s?permanent=true") == [1, 2, 3]
    assert (rest("GET /schemas/ids/2"), rest("GET /subjects?deleted=true")) == (40403, [])
    assert rest.add("s", record("b")) == 3


@CI
def test_what_a_schema_references_stays(rest):
    middle = record(name="Middle", inner="Inner") | importing("inner", -1)
    assert rest.add("middle", middle) == 42201 and "subject 'inner'" in rest.message
    assert [rest.add("inner", record(name="Inner")), rest.add("middle", middle)] == [1, 2]
    assert rest.add("outer", record(middle="Middle") | importing("middle", name="Middle")) == 3
    assert rest("GET /schemas/ids/2") == middle | importing("inner", 1)
    assert rest("GET /subjects/inner/versions/1/referencedby") == [2]
    assert rest.add("inner", record("a", name="Inner")) == 4
    assert rest.add("other", middle) == 5
    assert [rest(f"DELETE /subjects/{one}") for one in ("middle", "outer", "middle")] == [42206, [1], [1]]
    assert rest("DELETE /subjects/middle?permanent=true") == 42206


@CI
def test_a_subject_has_the_global_settings_or_its_own(rest):
    rest.add("s", record())
    for line, body, expected in [
        ("GET /config", None, {"compatibilityLevel": "BACKWARD"}),
        ("PUT /config", {"compatibility": "FULL", "alias": None}, {"compatibility": "FULL"}),
        ("PUT /config/s", {"compatibility": "SOME"}, 42203),
        ("PUT /config/s", {"compatibility": "FULL", "alias": "t"}, 42203),
        ("GET /config/s?defaultToGlobal=true", None, {"compatibilityLevel": "FULL"}),
        ("DELETE /config", None, {"compatibilityLevel": "FULL"}),
        ("GET /mode/s", None, 40409),
        ("PUT /mode", {"mode": "SOME"}, 42204),
        ("PUT /mode", {"mode": "IMPORT"}, 42205),
        ("PUT /mode", {"mode": "READONLY"}, {"mode": "READONLY"}),
        ("POST /subjects/s/versions", record(), {"id": 1}),
        ("POST /subjects/s/versions", record("a"), 42205),
        ("DELETE /subjects/s", None, 42205),
        ("PUT /config/s", {"compatibility": "FULL"}, 42205),
        ("PUT /mode/s", {"mode": "READWRITE"}, {"mode": "READWRITE"}),
        ("PUT /config/s", {"normalize": True}, {"normalize": True}),
        ("POST /subjects/s/versions", record("a") | {"metadata": {"properties": {"k": "v"}}}, {"id": 2}),
        ("POST /subjects/s/versions", record("a"), {"id": 2}),
        ("GET /subjects/s/metadata?key=k&value=w", None, 40403),
    ]:
        assert rest(line, body) == expected, line
    assert " " not in rest("GET /subjects/s/metadata?key=k&value=v")["schema"]


@CI
def test_an_import_keeps_ids_and_versions_and_can_be_repeated(rest):
    assert rest.add("s", record(), id=7, version=3) == 42205
    rest("PUT /mode", {"mode": "IMPORT"})
    reprinted = {"schema": record()["schema"] + " "}
    for _ in range(2):
        for body, schema_id, version in (record(), 7, 3), (record(a="int"), 4, 5), (reprinted, 8, 6):
            assert rest.add("s", body, id=schema_id, version=version) == schema_id
        rest("DELETE /subjects/s/versions/5")
    assert rest("GET /subjects/s/versions") == [3, 6]
    assert [rest.add("s", one) for one in (record(), reprinted, record("new"))] == [7, 8, 42205]
    assert rest.add("t", record("other"), id=7) == rest.add("s", record("other"), id=9, version=3) == 42205
    assert "JSON" in rest("POST /subjects/odd/versions", {"schema": "{", "id": 9})["warning"]
    rest("DELETE /mode")
    assert (rest.add("odd", {"schema": "{"}), rest.add("t", record("new"))) == (9, 10)


@CI
def test_an_import_without_the_mode_leaves_ids_to_its_source(rest):
    assert (rest.add("s", record(), "?import=check", id=1), rest("GET /subjects")) == (1, [])
    assert rest.add("s", record(), "?import=true", id=1) == 1
    assert rest.add("own", record("a")) == 100_002
    assert rest.add("s", record("b"), "?import=check", id=1) == 42205
    assert rest.add("s", record("b"), "?import=true", id=2) == 2
    assert rest.add("s", record("c"), "?import=true", id=2**31 - 1) == 2**31 - 1
    assert rest.add("own", record("d")) == 100_003


@CI
def test_an_imported_flaw_does_not_stop_its_application(rest):
    flawed = record("a-b")["schema"]
    assert rest.add("s", {"schema": flawed}) == 42201
    assert rest.add("s", {"schema": flawed}, "?import=true", id=5) == 5
    assert rest.add("s", {"schema": flawed + " "}) == rest.add("t", {"schema": flawed + " "}) == 5


@CI
def test_a_bad_request_is_told_its_cause(rest):
    for body, cause in [
        ("", "not valid JSON"),
        ("[" * 200_000, "not valid JSON"),
        ("[]", "object"),
        ({}, "no schema"),
        ({"schema": {"type": "int"}}, "string"),
        ({"schema": '"whole"'}, "whole"),
        ({"schema": "[" * 5000 + "]" * 5000}, "nested"),
        ({"schema": " " * 2_000_000}, "too large"),
        ({"schema": " " * 5_000_000}, "too large"),
        (record() | {"schemaType": "XML"}, "XML"),
        (record() | {"references": [{"name": "a"}]}, "reference"),
        (record() | {"ruleSet": {"domainRules": [{}]}}, "ruleSet"),
        (record() | {"version": 2}, "next version"),
    ]:
        assert rest("POST /subjects/s/versions", body) == 42201 and cause in rest.message, rest.message
    assert rest.add("a%00", record()) == rest.add(":.context:s", record()) == 42208
    assert (rest("PUT /subjects"), rest("GET /subjects?limit=x"), rest("GET /schemas/ids/x")) == (
        405,
        400,
        40403,
    )
    assert Rest(rest.address, **{"content-type": "text/plain"}).add("s", record()) == 415
    assert Rest(rest.address, origin="http://other.example").add("s", record()) == 40301
    assert rest("GET /subjects") == []


@CI
def test_a_version_is_found_whether_its_types_are_inlined_or_referenced(rest):
    inner = record("a", name="Inner")
    referring, inlined = record(x="Inner") | importing("inner"), record(x=json.loads(inner["schema"]))
    assert [rest.add("inner", inner), rest.add("s", referring), rest.add("t", inlined)] == [1, 2, 3]
    assert [rest("POST /subjects/s", inlined)["id"], rest.add("s", inlined), rest.add("t", referring)] == [
        2
    ] * 3
    assert rest("GET /schemas/ids/2/schema?format=resolved") == json.loads(inlined["schema"])
    rest.add("inner", record("a", "b", name="Inner"))
    assert rest.add("s", referring | importing("inner", 2)) == 5
    for number, kind in enumerate(["integer", "number"], 1):
        rest.add("part", {"schemaType": "JSON", "schema": json.dumps({"type": kind})})
        rest.add("whole", {"schemaType": "JSON", "schema": '{"$ref": "Inner"}'} | importing("part", number))
    assert rest("GET /subjects/whole/versions") == [1, 2]


@CI
def test_answers_have_what_clients_look_for(rest):
    rest.add("s", {"schema": "/* A licence */" + record()["schema"]})
    assert rest("GET /schemas/ids/1/schema") == json.loads(record()["schema"])
    for line, body, code, words in [
        ("POST /subjects/s", record("a"), 40403, "Schema not found$"),
        (
            "POST /subjects/s/versions",
            record(a="int"),
            409,
            "Schema being registered is incompatible with an",
        ),
        ("GET /subjects/s/versions/a", None, 42202, "The specified version 'a' is not a valid version id"),
        ("PUT /config", {"compatibility": "a"}, 42203, "Invalid compatibility level"),
        ("POST /compatibility/subjects/t/versions/1", record(), 40402, "Version 1 not found"),
    ]:
        assert rest(line, body) == code and re.match(words, rest.message)
    assert Rest(rest.address, accept=rest.headers["content-type"])("GET /") == {}


@CI
def test_a_guid_names_its_schema_until_that_is_removed(broker, rest):
    new, old = (Rest(rest.address, **{"user-agent": f"Java/{one}"}) for one in ("17.0.2", "1.8.0"))
    assert (
        old("POST /subjects/s/versions", record()) == new("POST /subjects/s/versions", record()) == {"id": 1}
    )
    answer = new("POST /subjects/s/versions?normalize=false", record())
    assert (
        answer == new("POST /subjects/s?normalize=false", record()) and new("GET /schemas/ids/1") == record()
    )
    guids = answer["guid"], str(uuid4())
    assert rest.add("s", record(), "?import=true", id=1, guid=guids[1]) == 1
    broker.restart()
    assert [rest(f"GET /schemas/guids/{one}")["id"] for one in guids] == [1, 1]
    assert rest("DELETE /subjects/s") == rest("DELETE /subjects/s?permanent=true") == [1]
    assert rest.add("s", record("a"), "?import=true", id=1) == 1
    assert [rest(f"GET /schemas/guids/{one}") for one in (*guids, "x")] == [40403] * 3


@CI
def test_a_normalized_schema_has_the_identity_of_its_stored_text(rest):
    text = 'syntax = "proto3"; message M { map<string, int32> a = 1; message N {} }'
    rest.add("s", body := {"schemaType": "PROTOBUF", "schema": text})
    entry = "message AEntry { option map_entry = true; string key = 1; int32 value = 2; } repeated AEntry"
    body["schema"] = text.replace("map<string, int32>", entry)
    assert (rest("POST /subjects/s", body), rest("POST /subjects/s?normalize=true", body)["id"]) == (40403, 1)


@CI
def test_a_look_up_does_not_name_a_version_that_references_take_for_another_schema(rest):
    ours, theirs = record("refund", name="Money"), record("tax", name="Money")
    rest.add("coins", ours)
    rest.add("coins", theirs, "?import=true", id=777, version=1)
    assert rest("POST /subjects/coins", theirs)["id"] == 777
    rest.add("bill", record(sum="Money"), references=[{"name": "Money", "subject": "coins", "version": 1}])
    assert rest("POST /subjects/coins", theirs) == 40403 and "register it again" in rest.message
    assert rest("POST /subjects/coins", ours)["version"] == 1
    assert rest.add("coins", theirs) == 777
    assert rest("POST /subjects/coins", theirs)["version"] == 2


@CI
@pytest.mark.parametrize("padding", ["", " "])
def test_a_schema_with_a_version_of_its_own_is_found_there_after_an_import(rest, padding):
    subject, first = f"swapped{len(padding)}", record("g", name="Swapped")
    theirs, own_id = {"schema": first["schema"].replace(",", f",{padding}")}, rest.add(subject, first)
    rest.add(subject, record("h", name="Swapped"))
    rest.add(f"{subject}-user", record(inner="Swapped"), **importing(subject, 2, "Swapped"))
    rest.add(subject, theirs, "?import=true", id=888 + len(padding), version=2)
    assert rest(f"POST /subjects/{subject}", theirs) == rest(f"GET /subjects/{subject}/versions/1")
    assert rest.add(subject, theirs) == own_id and rest(f"GET /subjects/{subject}/versions") == [1, 2]
