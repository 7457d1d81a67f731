"""Who may have a value encoded."""

import json

from tests.support.security.secured import basic

ASKED = {"topic": "t", "schemaId": 1, "part": "value", "text": "Nw==", "message": ""}


async def test_encoding_needs_what_publishing_needs(start, with_logins):
    api = await start(with_logins)
    root = api.with_headers(authorization=basic("root"))
    assert (await api.post("/console/encode", ASKED)).status == 401
    assert (await api.with_headers(authorization=basic("alice")).post("/console/encode", ASKED)).status == 403
    assert (
        await root.with_headers(origin="http://other.example").post("/console/encode", ASKED)
    ).status == 403
    assert "no schema with the id 1" in (await root.ok("/console/encode", ASKED))["error"]
    for body in "[]", "[" * 5000, json.dumps(ASKED | {"text": "?"}), json.dumps(ASKED | {"part": "header"}):
        assert (await root.post("/console/encode", body)).status == 400


async def test_nothing_is_encoded_if_the_api_is_read_only_or_the_registry_is_off(start):
    for settings in {"odradek.http.api": "read-only"}, {"odradek.schema.registry": "off"}:
        assert (await (await start(settings)).post("/console/encode", ASKED)).status == 403
