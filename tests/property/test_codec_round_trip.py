"""Every message, every version: what is encoded is decoded, with nothing lost and nothing left over."""

from __future__ import annotations

import pytest
from tests.property.codec_cases import MESSAGE_CASES
from tests.support.clients.kafka_messages import all_versions, messages

from odradek.common.slices import finish
from odradek.proto.kafka.codec import decode_exactly, decode_steps, encode, encode_steps, encode_to_bytes
from odradek.proto.kafka.schema import Message


@pytest.mark.parametrize("cls", MESSAGE_CASES)
def test_every_version_decodes_to_what_was_encoded(cls: type[Message]) -> None:
    for version in all_versions(cls):
        check_version(cls, version)


def check_version(cls: type[Message], version: int) -> None:
    for message in messages(cls, version):
        encoded = encode_to_bytes(message, version)
        assert decode_exactly(cls, version, encoded) == message
        moved = b"header" + encoded
        assert decode_exactly(cls, version, memoryview(bytearray(moved)), 6) == message
        assert b"".join(encode(decode_exactly(cls, version, bytearray(encoded)), version)) == encoded
        assert finish(decode_steps(cls, version, memoryview(bytearray(moved)), 6)) == message
        assert b"".join(finish(encode_steps(message, version))) == encoded
