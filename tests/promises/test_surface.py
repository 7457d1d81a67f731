"""Nothing that the last release has offered to programs is gone or has changed."""

import pytest
from tests.promises import surface
from tests.promises.python_surface import describe


@pytest.mark.ci
def test_the_surface_of_the_last_release_is_still_there(tmp_path):
    recorded = surface.read()
    found = surface.current(tmp_path) | surface.merged(surface.modules(recorded))
    if broken := list(surface.breaks(recorded, found)):
        heading = "These promises are broken (tests/promises/surface.py explains the words):"
        pytest.fail("\n".join([heading, *broken]), pytrace=False)


@pytest.mark.parametrize(
    ("changed", "broken"),
    [
        (lambda topic="", key=None, wait=True, new=0: None, []),
        (lambda topic, key=None: None, ["send has lost wait="]),
        (lambda topic, new=0, key=None, *, wait=True: None, ["send has lost 1:key"]),
        (lambda topic, key=None, *, wait=True, new: None, ["send now needs:new"]),
    ],
)
def test_a_signature_may_change_if_all_calls_still_work(changed, broken):
    recorded = surface.merged(describe("send", lambda topic, key=None, *, wait=True: None))
    assert list(surface.breaks(recorded, surface.merged(describe("send", changed)))) == broken
