"""The OpenAPI description."""

from jsonschema import Draft202012Validator
from openapi_spec_validator import validate
from tests.support.clients.http_api import PATHS, UNARY


async def test_the_description_is_valid_has_the_comments_and_fits_the_answers(api):
    document = (await api.send("GET", "/openapi.json")).json
    validate(document)
    assert set(document["paths"]) == {PATHS[name] for name in UNARY}
    assert document["paths"][PATHS["Metadata"]]["post"]["description"].startswith("Nodes, topics, partitions")
    schemas = document["components"]["schemas"]
    assert schemas["Header"]["properties"]["value"]["description"] == "Absent is not the same as empty."
    assert schemas["Position"]["properties"]["edge"]["description"].startswith("At an end. Not together with")
    assert "`EDGE_EARLIEST`: At the oldest" in schemas["Edge"]["description"]
    for name, request, status in (
        ("Publish", {"topic": "t", "records": [{"value": "YQ==", "timestampMs": 5}]}, "200"),
        ("Metadata", {}, "200"),
        ("GetTopic", {"name": "none"}, "default"),
    ):
        operation = document["paths"][PATHS[name]]["post"]
        answer = (await api.post(name, request)).json
        for part, value in (operation["requestBody"], request), (operation["responses"][status], answer):
            reference = part["content"]["application/json"]["schema"]
            Draft202012Validator(reference | {"components": document["components"]}).validate(value)
            assert value.keys() <= schemas[reference["$ref"].rpartition("/")[2]]["properties"].keys()
