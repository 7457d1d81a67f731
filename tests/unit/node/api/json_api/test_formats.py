"""Keys, values and headers as base64, text and JSON."""

import json
import random
from base64 import b64encode, encodebytes, urlsafe_b64encode

import pytest
from tests.support.clients.http_api import PATHS
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.json_api.from_json import to_protobuf
from odradek.node.api.json_api.to_json import fragments
from odradek.v1.record_pb2 import Record
from odradek.v1.record_service_pb2 import ReadRecordsResponse

DOCUMENT = '{"id": 12345678901234567890123, "a":[1.10, -0, 1e400, true, null, {}, []],\n"a": "ü\\u00fc\\""}'


def parsed(text):
    return Record.FromString(finish(to_protobuf(Record.DESCRIPTOR, text.encode(errors="surrogateescape"))))


def written(message, wanted):
    return "".join(filter(None, fragments(message, wanted)))


@pytest.mark.parametrize(
    "value",
    [
        "shipped",
        "order-1234",
        "ok",
        "YR==",
        "YQ=",
        "a/b-",
        "AAAA=",
        "=",
        5,
        {},
        "123e4567-e89b-12d3-a456-426614174000",
    ],
)
def test_what_no_encoder_writes_is_refused_with_the_way_out(value):
    with pytest.raises(StatusError, match="plain text as keyText, or JSON as keyJson"):
        parsed(json.dumps({"key": value}))


def test_what_encoders_write_is_read():
    for size in range(120):
        data = random.Random(size).randbytes(size)
        for text in b64encode(data), urlsafe_b64encode(data), encodebytes(data).replace(b"\n", b"\r\n"):
            for one in text, text.rstrip(b"="):
                assert parsed(json.dumps({"value": one.decode()})).value == data


@pytest.mark.parametrize(
    ("members", "words"),
    [
        ('"value": "", "value_text": ""', "value is given already"),
        ('"valueText": 5', "valueText: expected a string"),
        ('"valueText": "\udcff"', "not in UTF-8"),
        ('"valueJson": {"\udcff": 1}', "not in UTF-8"),
        ('"valueJson": ["\udcff"]', "not in UTF-8"),
        ('"valueJson": [1,]', "trailing comma"),
        ('"valueJson": ' + "[" * 101 + "]" * 101, "valueJson: the JSON has more than 100 levels"),
        ('"valueJson": 0.' + "1" * 4001, "valueJson: the JSON has a number of more than 4000 digits"),
    ],
)
def test_bad_text_and_json_are_refused(members, words):
    with pytest.raises(StatusError, match=words):
        parsed(f"{{{members}}}")


@pytest.mark.parametrize(
    ("suffixes", "values"),
    [
        (("Text", "Json"), [DOCUMENT.encode(), b"null", b"7", f'"{"€" * 40_000}"'.encode()]),
        (("Text", "Text"), [b"", b"\0", b"007", b"NaN", b"{}\n", b" 1", b"\xef\xbb\xbf1", b'1,"a":2']),
        (("Text", "Text"), [rb'"\ud800"', b"[" * 2000 + b"]" * 2000, b"1" * 5000]),
        (("", ""), [b"\xff", b'"\xed\xa0\x80"', b"a" * 60_000 + b"\xc3"]),
    ],
)
def test_a_response_names_the_format_and_can_be_published_again(suffixes, values):
    for data in values:
        record = Record(key=data, value=data, headers=[{"key": "h", "value": data}, {"key": "none"}])
        for wanted, suffix in zip(("text", "json"), suffixes, strict=True):
            text = written(record, wanted)
            assert list(json.loads(text)) == [f"key{suffix}", f"value{suffix}", "headers"]
            assert list(json.loads(text)["headers"][0]) == ["key", f"value{suffix}"]
            assert parsed(text) == record


def test_a_cut_number_is_not_json():
    page = ReadRecordsResponse(
        records=[{"record": {"value": b"12"}, "is_cut": bool(at % 2)} for at in range(3)]
    )
    found = [one["record"] for one in json.loads(written(page, "json"))["records"]]
    assert [one.get("valueJson", one.get("valueText")) for one in found] == [12, "12", 12]


def test_damaged_json_is_judged_as_by_the_standard_library():
    chance = random.Random(1)
    for _ in range(1000):
        data = bytearray(DOCUMENT.encode())
        data[chance.randrange(len(data))] = chance.choice(b'"\\{}[],:0-e.\xff ')
        try:
            is_valid = bool(json.loads(data))
        except ValueError:
            is_valid = False
        assert ('{"valueJson":' in written(Record(value=bytes(data)), "json")) == is_valid, data


def test_steps_are_short():
    counted(fragments(Record(value=b'{"a":' * 99 + b"[" + b"1," * 1000 + b"1]" + b"}" * 99), "json"))


async def test_records_and_messages_of_a_queue_are_published_found_and_read(api):
    await api.ok("CreateQueue", {"queue": "jobs"})
    record = f'"keyText":"Köln","valueJson":{DOCUMENT},"headers":[{{"key":"h","value":"/w=="}}]'
    body = f'{{"topic":"jobs","records":[{{{record}}}]}}'.encode()
    assert "one of base64, text, json" in (await api.post(PATHS["Publish"] + "?format=txt", body)).message
    assert (await api.ok("Publish", body))["offsets"] == ["0"]
    document = (await api.send("GET", "/openapi.json")).json
    for name, request in (
        ("ReadRecords", {"topic": "jobs", "filter": {"keyText": "Köln", "text": 'ÜÜ"'}}),
        ("PeekQueue", {"queue": "jobs"}),
    ):
        assert record[:-1] in (await api.post(PATHS[name] + "?format=json", request)).body.decode()
        assert b64encode(DOCUMENT.encode()) in (await api.post(name, request)).body
        assert {"$ref": "#/components/parameters/format"} in document["paths"][PATHS[name]]["post"][
            "parameters"
        ]
    assert {"keyText", "valueJson"} <= document["components"]["schemas"]["Record"]["properties"].keys()


async def test_a_word_that_is_base64_by_chance_needs_a_request_that_means_base64(api):
    await api.ok("CreateTopic", {"name": "t", "partitionCount": 1})
    for record in {"value": "paid"}, {"key": "bill"}, {"headers": [{"key": "h", "value": "YQ"}]}:
        request = {"topic": "t", "records": [record]}
        refused = await api.post("Publish", request)
        assert refused.status == 400 and "Text" in refused.message and "?format=base64" in refused.message
        await api.ok("Publish", request, connect_protocol_version="1")
        await api.ok(PATHS["Publish"] + "?format=base64", request)
    assert (await api.post("ReadRecords", {"topic": "t", "filter": {"key": "bill"}})).status == 400
    padded = {"topic": "t", "records": [{"key": "", "value": "YQ==\n"}]}
    assert (await api.ok("Publish", padded))["offsets"] == ["6"]
    text = {"topic": "t", "records": [{"value": "eyJpZCI6IDd9"}]}  # {"id": 7}, which needs no padding
    assert (await api.ok("Publish", text))["offsets"] == ["7"]
