"""What the plan does not need is not started."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
from tests.unit.jepsen.nemesis.link_fakes import NotedNamespaces, NotedProxy, named_cluster

from odradek.jepsen.nemesis.diversions import Diversions
from odradek.jepsen.nemesis.schedule import Step
from odradek.jepsen.run import prepare
from odradek.jepsen.run.prepare import prepared


class _Cluster:
    """Has nodes, and fails whoever asks for its proxy."""

    nodes: dict[int, Any] = {}
    flavour = "odradek"


def test_without_faults_of_links_there_is_no_proxy():
    cluster = _Cluster()
    kill, slow = Step(1, 1.0, "kill", 1.0, "one", (1,)), Step(2, 1.0, "link-slow", 1.0, "some", (1,))
    with prepared(cluster, [kill], 1, None, loses_answers=False) as (build, end_of_losses):
        assert end_of_losses() is None
        assert build(kill, None, []).name == "kill"
        with pytest.raises(LookupError, match="proxy"):
            build(slow, None, [])


def test_answers_are_lost_until_the_end_of_the_load(monkeypatch):
    proxy, namespaces = NotedProxy([]), NotedNamespaces([])
    cluster = named_cluster()

    @contextlib.contextmanager
    def diversions(cluster, needed):
        assert needed
        yield Diversions(cluster, proxy, namespaces)

    monkeypatch.setattr(prepare, "_diversions", diversions)
    with prepared(cluster, [], 1, None, loses_answers=True) as (_, end_of_losses):
        assert len(proxy.links) == 3
        assert end_of_losses() == 0  # this proxy loses nothing
        assert not proxy.links and not namespaces.tables
