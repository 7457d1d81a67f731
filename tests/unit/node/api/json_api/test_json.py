"""The JSON form of messages, compared with protobuf's own `json_format`."""

import json
import random
import tracemalloc
from base64 import b64encode, encodebytes, urlsafe_b64encode

import pytest
from google.protobuf.json_format import MessageToDict, MessageToJson
from google.protobuf.message_factory import GetMessageClass
from tests.support.clients.http_api import RPCS
from tests.support.in_process.step_lengths import counted

from odradek.common.slices import finish
from odradek.node.api.grpc.refusal import StatusError
from odradek.node.api.json_api import from_json, outline, to_json
from odradek.node.api.json_api.fields import FORMATS, fields_of
from odradek.v1.group_service_pb2 import ListGroupLagsRequest
from odradek.v1.log_service_pb2 import ListOffsetsRequest
from odradek.v1.record_pb2 import Record
from odradek.v1.record_service_pb2 import PublishRequest
from odradek.v1.security_service_pb2 import UpdateQuotasRequest
from odradek.v1.topic_service_pb2 import CreateTopicRequest

MESSAGES = [one for rpc in RPCS.values() for one in (rpc.descriptor.input_type, rpc.descriptor.output_type)]
VALUES = {
    "bool": [False, True],
    "bytes": [b"", b"a", b"\xff\xfe", b"\xfb\xff\xbf", bytes(range(256))],
    "double": [0.0, -1.5, 1e300, 5e-324, float("inf"), float("-inf")],
    "enum": [0, 1, 99, -1],
    "int32": [0, 1, -1, 2**31 - 1, -(2**31)],
    "int64": [0, 2**32, -1, 2**63 - 1, -(2**63)],
    "string": ["", "a", '"\\/\x00\n\x7f', "ä€\U0001f600\u2028", "</script>"],
}


def filled(descriptor, chance):
    def value(field):
        return filled(field.type, chance) if field.kind == "message" else chance.choice(VALUES[field.kind])

    fields = {}
    for field in fields_of(descriptor):
        if field.is_map:
            key, of_key = fields_of(field.type)
            fields[field.name] = {value(key): value(of_key) for _ in range(chance.randrange(3))}
        elif field.is_repeated:
            fields[field.name] = [value(field) for _ in range(chance.randrange(3))]
        elif chance.random() < 0.7:
            fields[field.name] = value(field)
    return GetMessageClass(descriptor)(**fields)


def parsed(text, kind=PublishRequest):
    data = text if isinstance(text, bytes) else text.encode()
    return kind.FromString(finish(from_json.to_protobuf(kind.DESCRIPTOR, data)))


@pytest.mark.parametrize("seed", range(3))
def test_every_message_is_written_and_read_as_json_format_does(seed):
    chance = random.Random(seed)
    for descriptor in MESSAGES:
        message = filled(descriptor, chance)
        text = "".join(to_json.fragments(message))
        assert json.loads(text) == MessageToDict(message, always_print_fields_with_no_presence=True)
        assert parsed(text, type(message)) == message
        assert parsed(MessageToJson(message, preserving_proto_field_name=True), type(message)) == message


@pytest.mark.parametrize(
    ("kind", "around", "element", "limit"),
    [
        (PublishRequest, '{"records":[%s]}', "{}", 10_000),
        (
            PublishRequest,
            '{"records": [%s]}',
            ' {"valueJson": {"a": ["]\\",", {}]}, "headers": [{}, {}]}\n',
            10_000,
        ),
        (PublishRequest, '{"records":[{"headers":[%s]}]}', '{"key":"a"}', 200_000),
        (ListGroupLagsRequest, '{"group_ids":[%s]}', '"a"', 1_000),
        (ListGroupLagsRequest, '{"groupIds":[%s]}', '"a"', 1_000),
        (CreateTopicRequest, '{"assignments":[{"nodeIds":[%s]}]}', "1", 100_000),
        (CreateTopicRequest, '{"configs":{%s}}', '"#":"b"', 100_000),
    ],
)
def test_a_list_beyond_its_limit_is_refused_before_it_is_converted(kind, around, element, limit):
    text = around % ",".join(element.replace("#", str(index)) for index in range(limit + 1))
    with pytest.raises(StatusError, match=f"more than {limit} elements"):
        for step, _ in enumerate(from_json.to_protobuf(kind.DESCRIPTOR, text.encode())):
            assert step < 50


def test_a_list_far_beyond_its_limit_is_refused_before_it_is_parsed():
    body = b'{"records":[' + b"{}," * 1_000_000 + b"{}]}"
    tracemalloc.start()
    try:
        with pytest.raises(StatusError, match="more than 10000 elements"):
            parsed(body)
        assert tracemalloc.get_traced_memory()[1] < 2 * len(body)
    finally:
        tracemalloc.stop()


def test_a_long_text_that_cannot_be_base64_is_refused_before_it_is_copied():
    body = ('{"records":[{"value":"' + "a-b_c\\n" * 30_000 + '\U0001f600"}]}').encode()
    tracemalloc.start()
    try:
        with pytest.raises(StatusError, match="not base64"):
            parsed(body)
        assert tracemalloc.get_traced_memory()[1] < 8 * len(body)  # as a str, it takes four times its bytes
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "element", ["{}", '{"valueJson":[' + "[0]," * 200 + "0]}"], ids=["parsed", "counted"]
)
@pytest.mark.parametrize("limit", [1, 3, 150])
def test_a_list_may_reach_its_limit(monkeypatch, element, limit):
    monkeypatch.setitem(from_json.OWN_LIMITS, "odradek.v1.PublishRequest.records", limit)
    monkeypatch.setattr(from_json, "ELEMENTS_IN_ALL_MAX", 160)
    full = '{"records":[' + ",".join([element] * limit)
    assert len(parsed(full + '],"topic":"t","sequence":1}').records) == limit
    with pytest.raises(StatusError, match=f"more than {limit} elements"):
        parsed(full + ",{}]}")


def test_the_lists_of_a_request_have_a_limit_together_that_is_checked_before_a_header_is_converted(
    monkeypatch,
):
    monkeypatch.setattr(from_json, "ELEMENTS_IN_ALL_MAX", 100)
    records = [{"headers": [{}] * 9}] * 10
    assert len(parsed(json.dumps({"records": records})).records) == 10
    with pytest.raises(StatusError, match=r"records\[9\].headers: .* more than 100 elements in all"):
        parsed(json.dumps({"records": [{"headers": [{"key": 5}] * 10}, *records[1:]]}))


def test_a_long_value_is_checked_in_bulk():
    text = json.dumps([{"a": [1.5, None], "b": {"c": 'ä"'}}] * 10_000).encode()
    parts = list(to_json.fragments(Record(value=text), "json"))
    assert '"valueJson":' in parts and len(parts) < 100


@pytest.mark.parametrize("wanted", FORMATS)
def test_long_values_and_lists_keep_their_places_among_short_ones(wanted):
    chance = random.Random(0)
    values = [
        None,
        b"",
        b"\0",
        b"\x001\0",
        b"\xff" * 2000,
        b"[%b1]" % (b"1," * 1000),
        "ä\0".encode() * 999,
        b"7",
    ]
    records = [
        Record(
            key=chance.choice(values),
            value=chance.choice(values),
            headers=[{"key": f"\0{at}", "value": chance.choice(values)} for at in range(count)],
        )
        for count in [*chance.choices(range(3), k=100), 401, 0, 2]
    ]
    message = PublishRequest(records=records)
    assert parsed("".join(filter(None, to_json.fragments(message, wanted)))) == message


@pytest.mark.parametrize("piece_bytes", [1, 2, 3, 7, 1000])
def test_an_outline_ignores_strings_wherever_a_piece_ends(monkeypatch, piece_bytes):
    for name, limit in ("PIECE_BYTES", piece_bytes), ("DEPTH_MAX", 3), ("DIGITS_MAX", 5):
        monkeypatch.setattr(outline, name, limit)
    chance = random.Random(piece_bytes)
    for _ in range(20):
        words = ["".join(chance.choices('\\\\""[{,\n1', k=chance.randrange(9))) + "1234567" for _ in range(3)]
        words = [word[:: chance.choice((1, -1))] for word in words]
        for last, excess in (
            ([[12345, 12345]], ""),
            ([[[]]], "more than 3 levels"),
            (123456, "a number of more than 5 digits"),
        ):
            text = json.dumps([words[0], {words[1]: words[2], "a": 1}, last]).encode()
            assert finish(outline.excess_of(text)) == excess
            assert finish(outline.has_more_than(2, text)) and not finish(outline.has_more_than(3, text))


def test_no_message_contains_itself_so_the_descriptors_limit_the_nesting():
    def depth(descriptor):
        return 1 + max((depth(one.type) for one in fields_of(descriptor) if one.kind == "message"), default=0)

    assert max(map(depth, MESSAGES)) < 10


@pytest.mark.parametrize("size", [49_151, 49_152, 49_153, 98_304, 300_001])
def test_long_values_are_the_same_in_pieces(size):
    value = random.Random(size).randbytes(size)
    message = PublishRequest(topic='ä"\U0001f600' * (size // 300) + "x" * size, records=[{"value": value}])
    parts = list(to_json.fragments(message))
    assert max(map(len, parts)) < 100_000 and parsed("".join(parts)) == message
    for text in b64encode(value), urlsafe_b64encode(value).rstrip(b"="), encodebytes(value[:100_000]):
        (record,) = parsed(json.dumps({"records": [{"value": text.decode()}]})).records
        assert record.value == (value[:100_000] if b"\n" in text else value)


@pytest.mark.ci
@pytest.mark.parametrize(
    "text",
    [
        '{"records":[' + '{"key":"YQ=="},' * 500 + "{}]}",
        '{"records":[' + '{"headers":[]},' * 5000 + "{}]}",
        '{"topic":"' + "\\n" * 50_000 + '"}',
        '{"topic":"' + "a\\n" * 2000 + '"}',
        '{"records":[' + ('{"headers":[' + "{}," * 500 + "{}]},") * 3 + "{}]}",
    ],
    ids=range(5),
)
def test_steps_are_short(text):
    counted(from_json.to_protobuf(PublishRequest.DESCRIPTOR, text.encode()))


@pytest.mark.parametrize(
    ("text", "fields"),
    [
        ("", {}),
        (" \r\n", {}),
        ('\ufeff\r\n{\r\n\t"topic" : "t"\r\n}\r\n', {"topic": "t"}),
        ('{"topic": null, "records": null, "transaction": null}', {}),
        ('{"\\u0074opic": "\\ud83d\\ude00\\/"}', {"topic": "\U0001f600/"}),
        ('{"sequence": 9007199254740993, "acks": 2}', {"sequence": 2**53 + 1, "acks": 2}),
        ('{"sequence": "1e3"}', {"sequence": 1000}),
        ('{"sequence": 5.0, "transaction": {}}', {"sequence": 5, "transaction": {}}),
        ('{"records": [{"key": "", "partition": "0"}]}', {"records": [{"key": b"", "partition": 0}]}),
    ],
)
def test_other_ways_to_write_a_request(text, fields):
    assert parsed(text) == PublishRequest(**fields)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('{"topik": "t"}', "unknown field 'topik': PublishRequest has topic, records"),
        ('{"records": [{}, {"vale": ""}]}', "records[1]: unknown field 'vale'"),
        ('{"records": [{"value": "hello"}]}', "records[0].value: this is not base64"),
        ('{"records": [{"value": "a b c"}]}', "not base64"),
        ('{"records": [{"value": "YQ==YQ=="}]}', "not base64"),
        ('{"records": [{"value": {"a": 1}}]}', "expected a string in base64, found '{"),
        ('{"records": [{"keyText": "a", "keyText": "b"}]}', "records[0]: keyText is given already"),
        ('{"records": [{"valueJson": NaN}]}', "invalid character (byte 27)"),
        (b'{"records": [{"\xff": 1}]}', "UTF-8"),
        ('{"records": [{}, {"headers": [{}, {"key": 5}]}]}', "records[1].headers[1].key: expected a string"),
        ('{"transaction": {"sequences": [{"x": 1}]}}', "transaction.sequences[0]: unknown field 'x'"),
        ('{"records": {}}', "records: expected a list"),
        ('{"records": [null]}', "records[0]: expected an object"),
        ('{"topic": 5}', "topic: expected a string"),
        ('{"topic": "a", "topic": "b"}', "topic is given already"),
        ('{"producerName": "a", "producer_name": "b"}', "producerName is given already"),
        ('{"acks": "ALL"}', "one of ACKS_UNSPECIFIED, ACKS_ALL, ACKS_LEADER"),
        ('{"sequence": 1.5}', "a whole number of 64 bits"),
        ('{"sequence": 9223372036854775808}', "a whole number of 64 bits"),
        ('{"sequence": 1e999999999}', "a whole number"),
        ('{"sequence": true}', "a whole number"),
        ('{"sequence": "\u0661"}', "a whole number"),
        ('{"records": [{"partition": 2147483648}]}', "a whole number of 32 bits"),
        ('{"topic": "\\ud800"}', "not JSON"),
        ('{"topic": "\\udc00\\ud800"}', "surrogate pair"),
        ('{"topic": "a\nb"}', """invalid character (byte 12), near '{"topic": "a\\nb"""),
        (b'{"topic": "\xed\xa0\x80"}', "not in UTF-8"),
        ('{"topic": "t"}'.encode("utf-16"), "UTF-16"),
        ("{'topic': 't'}", "keys must be strings"),
        ('{"topic": "t",}', "trailing comma"),
        ('{"topic": "t"', "truncated"),
        ('{"topic": nullx}', "expected ',' or '}'"),
        ("{} {}", "trailing characters"),
        pytest.param("[" * 1_000_000, "expected an object, found '[[[", id="deep"),
        pytest.param('{"records":' + "[" * 1_000_000, "more than 100 levels", id="deep list"),
        pytest.param('{"sequence":' + "1" * 100_000 + "}", "a whole number", id="long number"),
        pytest.param('{"' + "a" * 100_000 + '":1}', "unknown field 'aaa", id="long name"),
    ],
)
def test_a_bad_request_is_refused_with_its_place_and_cause(text, words):
    with pytest.raises(StatusError) as raised:
        parsed(text)
    assert words in raised.value.message and raised.value.reason == "INVALID_REQUEST"


def test_one_field_of_a_oneof_and_numbers_in_a_map():
    with pytest.raises(StatusError, match=r"position\.edge: offset is given already"):
        parsed('{"partitions": [{"position": {"offset": 1, "edge": 1}}]}', ListOffsetsRequest)
    for number in "1e999", '"nan"', '"1_0"':
        with pytest.raises(StatusError, match=r'values\["a"\]: expected a number'):
            parsed(f'{{"values": {{"a": {number}}}}}', UpdateQuotasRequest)
    unknown = parsed('{"values": {"a": "NaN"}}', UpdateQuotasRequest)
    assert '{"a":"NaN"}' in "".join(to_json.fragments(unknown))


def test_a_damaged_request_is_read_or_refused():
    chance = random.Random(1)
    for descriptor in MESSAGES * 5:
        text = bytearray(MessageToJson(filled(descriptor, chance), indent=None).encode())
        text[chance.randrange(len(text))] = chance.choice(b'"\\{}[],:0-e\xff ')
        try:
            parsed(bytes(text), GetMessageClass(descriptor))
        except StatusError:
            continue
        json.loads(text)
