"""Whatever is judged by its name is explained by its name."""

import pytest
from tests.support.places import ROOT

from odradek.jepsen.checkers.verdict import (
    ALLOWED_WITH_SUBSCRIBE,
    ALLOWED_WITH_WRITE_EDGES,
    ALWAYS_ALLOWED,
    GAVE_UP,
)
from odradek.jepsen.report.meanings import MEANINGS, meaning_of


@pytest.mark.parametrize(
    "kind", sorted(ALWAYS_ALLOWED | ALLOWED_WITH_SUBSCRIBE | ALLOWED_WITH_WRITE_EDGES | {GAVE_UP})
)
def test_every_kind_that_a_policy_names_has_a_meaning(kind):
    assert meaning_of(kind)


def test_the_reference_has_every_kind_with_its_meaning():
    text = (ROOT / "docs/reference/anomalies.md").read_text()
    assert [kind for kind, meaning in MEANINGS.items() if f"| `{kind}` | {meaning} |" not in text] == []
