"""The messages of the codec's property tests. Compiling the codecs of all versions takes seconds, so most run in CI."""

import pytest
from tests.support.clients.kafka_messages import every_message

from odradek.proto.kafka.api import ApiKey

_USUAL = {ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH}

MESSAGE_CASES = [
    pytest.param(cls, id=cls.__name__, marks=() if cls.INFO.key in _USUAL else pytest.mark.ci)
    for cls in every_message()
]
