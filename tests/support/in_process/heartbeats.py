"""An autouse fixture that shortens the pause between the heartbeats of Consume streams. Import it to apply it."""

from __future__ import annotations

import pytest

from odradek.node.gateway.consume import classic_membership

SESSION_MS = 40_000


@pytest.fixture(autouse=True)
def frequent_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    """Members with `SESSION_MS` learn of a rebalance soon. A short session would expire on a busy machine."""
    pause_s = classic_membership.heartbeat_delay_s
    monkeypatch.setattr(
        classic_membership,
        "heartbeat_delay_s",
        lambda ms, missed: pause_s(600 if ms == SESSION_MS else ms, missed),
    )
