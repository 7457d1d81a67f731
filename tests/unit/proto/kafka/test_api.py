import subprocess
import sys

import pytest

from odradek.proto.kafka import api
from odradek.proto.kafka.api import APIS, ApiKey


@pytest.mark.parametrize("key", sorted(APIS))
def test_the_index_says_what_the_classes_say(key):
    facts = APIS[key]
    request, response = api.request_class(key), api.response_class(key)
    assert (request.__name__, response.__name__) == (f"{facts.name}Request", f"{facts.name}Response")
    assert request.RESPONSE is response
    for cls in (request, response):
        assert cls.INFO.key == key
        assert cls.INFO.versions == (facts.first, facts.last)
        assert cls.INFO.flexible_from == facts.flexible_from
    assert request.INFO.latest_unstable == facts.latest_unstable
    names = [name.replace("_", "").lower() for name, member in ApiKey.__members__.items() if member == key]
    assert names == [facts.name.lower()]


def test_only_one_newest_version_is_unstable():
    assert [found.key for found in APIS.values() if found.latest_unstable] == [ApiKey.INIT_PRODUCER_ID]
    assert api.api(ApiKey.INIT_PRODUCER_ID).last_stable == 5
    assert api.api(ApiKey.FETCH).last_stable == 18


def test_a_key_that_is_not_live():
    for call in (api.api, api.versions, api.request_class, api.response_class):
        with pytest.raises(KeyError):
            call(4)


def test_families_are_imported_when_asked_for():
    program = (
        "import sys; from odradek.proto.kafka import api; api.request_class(0);"
        "print(*sorted(n for n in sys.modules if n.startswith('odradek.proto.kafka.messages.')))"
    )
    output = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    ).stdout
    assert output.split() == [f"odradek.proto.kafka.messages.{name}" for name in ("index", "produce")]
