"""Each setting has its effect on a running cluster: when it is set, after a restart, and until it is deleted."""

import pytest
from tests.sim.settings.cases import CASES
from tests.sim.settings.stage import Stage

CANNOT_BE_UNDONE = "odradek.queue.enable", "remote.storage.enable", "unclean.leader.election.enable"


def _marks(place, setting):
    """`make test-ci` has each effect once, and `make test-all` has it at all places."""
    first = next(key for key, effect in CASES.items() if effect is CASES[place, setting])
    return pytest.mark.ci if first == (place, setting) else pytest.mark.long


@pytest.mark.parametrize(("place", "setting"), [pytest.param(*key, marks=_marks(*key)) for key in CASES])
def test_a_setting_does_what_it_says(place, setting):
    effect = CASES[place, setting]

    def change(name, value):
        resource = {"broker": ("BROKER", "1"), "cluster": ("BROKER", "")}.get(place, (place.upper(), name))
        text = (
            None if value is None else str(value).format(name=name, client=stage.client.loop.machine.address)
        )
        stage.configure(*resource, {setting: text})

    def observe(name, *new_values):
        probe = effect.probe(stage, name)
        next(probe)
        for value in new_values:
            change(name, value)
        return next(probe)

    with Stage(effect.file, effect.brokers) as stage:
        for name in "default", "set", "restarted", "deleted":
            stage.create(name, effect.topic)
            stage.configure(
                "GROUP", name, {key: str(one).format(name=name) for key, one in effect.group.items()}
            )
        stage.wait(3)
        assert observe("default") == effect.without
        assert observe("set", effect.value) == effect.with_it
        for name in "restarted", "deleted":
            change(name, effect.value)
        stage.restart()
        assert observe("restarted") == effect.with_it
        if setting not in CANNOT_BE_UNDONE:
            assert observe("deleted", None) == effect.without
