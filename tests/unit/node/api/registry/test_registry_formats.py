"""The compatibility policy, and Avro defaults of the wrong type, through the REST API."""

import json

import pytest
from tests.support.clients.schema_registry import Rest

from odradek.proto.schemas import formats, worker
from odradek.proto.schemas.schema import WorkerUnavailableError
from odradek.testing import BrokerThread


@pytest.fixture(scope="module")
def rest():
    with BrokerThread() as broker:
        yield Rest(broker.schema_registry_url)


def opened(*names):
    properties = {name: {"type": "string"} for name in names}
    return {"schemaType": "JSON", "schema": json.dumps({"type": "object", "properties": properties})}


def user(email_type):
    fields = [{"name": "email", "type": email_type, "default": None}]
    return {"schema": json.dumps({"type": "record", "name": "User", "fields": fields})}


def test_the_policy_is_inherited_kept_and_obeyed(rest):
    rest.add("s", opened("a"))
    assert rest.add("s", opened("a", "b")) == 409
    assert "compatibilityPolicy" in rest.message
    assert rest("PUT /config", {"compatibilityPolicy": "LENIANT"}) == 42203
    assert "STRICT, LENIENT" in rest.message
    assert rest("PUT /config", {"compatibilityPolicy": "lenient"}) == {"compatibilityPolicy": "LENIENT"}
    rest("PUT /config/s", {"compatibility": "FULL_TRANSITIVE"})
    rest.add("s", opened("a", "b"))
    rest.add("s", opened("b"))
    assert rest("GET /subjects/s/versions") == [1, 2, 3]
    rest("PUT /config/s", {"compatibilityPolicy": "STRICT"})
    rest("PUT /config/s", {"compatibility": "BACKWARD"})
    assert rest("GET /config/s") == {"compatibilityLevel": "BACKWARD", "compatibilityPolicy": "STRICT"}
    assert rest.add("s", opened("b", "c")) == 409


@pytest.mark.ci
def test_a_wrong_default_is_refused_unless_its_schema_is_stored(rest):
    assert rest.add("users", user("string")) == 42201
    assert "'email'" in rest.message
    assert rest.add("users", user("string"), "?import=true", id=70, version=1) == 70
    assert rest("POST /subjects/users", user("string"))["id"] == 70
    assert rest.add("users", user("string")) == 70
    assert rest.add("others", user("string"), "?normalize=true") == 70
    rest.add("users", user(["null", "string"]))
    assert rest("GET /subjects/users/versions") == [1, 2]


@pytest.mark.ci
def test_a_change_of_an_undeclared_option_is_a_new_version(rest):
    def add(options):
        text = f'syntax = "proto3"; message M {{ int32 n = 1 {options}; }}'
        return rest.add("rules", {"schemaType": "PROTOBUF", "schema": text})

    variants = "[(rules).gt = 0]", "[(rules).gt = 1]", ""
    ids = [add(one) for one in variants]
    assert len(set(ids)) == 3
    assert [add(one.replace(" ", "") + " ") for one in variants] == ids


@pytest.mark.ci
@pytest.mark.parametrize("query", ["", "?normalize=true"])
def test_a_look_up_finds_a_version_that_was_stored_without_its_undeclared_options(rest, query):
    def schema(options):
        return {
            "schemaType": "PROTOBUF",
            "schema": f'syntax = "proto3"; message L {{ int32 n = 1 {options}; }}',
        }

    stored = rest.add("dropped", schema(""))
    assert rest(f"POST /subjects/dropped{query}", schema("[(rules).gt = 0]"))["id"] == stored


@pytest.mark.ci
@pytest.mark.parametrize("stuck", [formats.identity, formats.incompatibilities])
def test_a_check_that_is_not_finished_is_a_server_error(rest, monkeypatch, stuck):
    async def run(self, function, *arguments):
        if function is stuck:
            raise WorkerUnavailableError("the machine is too busy")
        return function(*arguments)

    subject = stuck.__name__
    rest.add(subject, opened("a", subject))
    with monkeypatch.context() as patch:
        patch.setattr(worker.SchemaWorker, "run", run)
        assert rest.add(subject, opened(subject)) == 50002 and "too busy. Try again" in rest.message
        assert rest(f"POST /compatibility/subjects/{subject}/versions/latest", opened(subject)) == 50002
    rest.add(subject, opened(subject))
    assert rest(f"GET /subjects/{subject}/versions") == [1, 2]
