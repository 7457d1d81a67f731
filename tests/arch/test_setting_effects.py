"""Each setting that can be changed at runtime has a test of its effect, or tells its user that it has none."""

import re

import pytest
from tests.sim.settings.cases import CASES
from tests.support.places import ROOT
from tests.support.security.tls_changes import TLS_CHANGES

from odradek.node.config import ConfigError, check_dynamic
from odradek.node.config.definitions import broker_definition, broker_names
from odradek.node.config.group_configs import group_configs
from odradek.node.config.row import ONLY_DEFAULT, READ_ONLY
from odradek.storage.log_config import topic_definitions

#: Settings that the cluster sets and deletes itself, with the test of that work.
ELSEWHERE = {
    ("topic", "internal.restore.id"): "unit/client/cli/commands/backups/test_backup.py"
    "::test_an_interrupted_restore_continues_while_producers_wait",
    ("group", "odradek.share.deleting"): "unit/node/api/grpc/queues/test_queue_service.py"
    "::test_a_queue_that_is_created_before_a_deletion_has_ended_has_just_its_own_settings",
}
#: Every value but the default is refused.
ONE_VALUE = {
    ("group", "streams.assignor.name"),
}
TESTED = {
    *((place.replace("cluster", "broker"), name) for place, name in CASES),
    *(("broker", name) for change, _ in TLS_CHANGES for name in change),
    *ELSEWHERE,
}


def _is_dynamic(known):
    try:
        check_dynamic(known.name, known.value.default or "1", per_broker=True)
    except ConfigError as error:
        if re.search("only at (its|the) start", str(error)):
            return False
    return known.update_mode is not READ_ONLY and known.support is not ONLY_DEFAULT


DEFINITIONS = {
    **{("topic", name): one for name, one in topic_definitions().items()},
    **{("group", name): one.definition for name, one in group_configs().items()},
    **{("broker", one.name): one.value for one in map(broker_definition, broker_names()) if _is_dynamic(one)},
}
IGNORED = {key for key, one in DEFINITIONS.items() if "no effect" in one.documentation} - TESTED


def test_each_setting_has_a_test_of_its_effect():
    assert not DEFINITIONS.keys() - TESTED - IGNORED - ONE_VALUE, "add a row to a table in tests/sim/settings"


def test_each_row_expects_a_difference():
    assert not [key for key, effect in CASES.items() if effect.without == effect.with_it]


@pytest.mark.parametrize("test", ELSEWHERE.values())
def test_a_test_that_is_referred_to_exists(test):
    path, name = test.split("::")
    assert f"def {name}(" in (ROOT / "tests" / path).read_text(encoding="utf-8")


def test_the_manual_lists_just_the_settings_without_effect():
    page = (ROOT / "docs/reference/settings.md").read_text(encoding="utf-8")
    lists = re.findall(r"<!-- ignored-(topic|group|broker)\S*:begin -->(.*?)<!--", page, re.DOTALL)
    listed = {(kind, name) for kind, names in lists for name in re.findall("`(.*?)`", names)}
    needs_restart = {
        ("broker", name) for name in re.findall(r"^\| `(.*?)`.* restart \|$", page, re.MULTILINE)
    }
    assert (listed | needs_restart) & DEFINITIONS.keys() == IGNORED
