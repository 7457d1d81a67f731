import pytest
from tests.support.clients.toolchains import needed, run
from tests.support.places import ROOT


@pytest.mark.long
def test_actionlint_accepts_the_workflow():
    run([needed("actionlint", "it checks the workflow"), ".github/workflows/ci.yml"], cwd=ROOT)
