"""Chooses the timestamp settings of a topic that CreateQueue makes."""

from __future__ import annotations

from odradek.node.controller.features import ARRIVAL_LEVEL, DATA_VERSION, UpgradeType
from odradek.node.gateway.call import ClientCall
from odradek.proto.kafka.config_types import INT64_MAX
from odradek.proto.kafka.messages.cluster import UpdateFeaturesRequest


async def timestamp_configs(call: ClientCall) -> dict[str, str]:
    """Return topic configs with which delays count from the arrival, and no timestamp is refused."""
    if call.ports.image().features.get(DATA_VERSION, 0) < ARRIVAL_LEVEL:
        asked = UpdateFeaturesRequest(validate_only=True)  # a delay that needs the level raises it
        asked.feature_updates = [
            asked.FeatureUpdateKey(
                feature=DATA_VERSION, max_version_level=ARRIVAL_LEVEL, upgrade_type=UpgradeType.UPGRADE
            )
        ]
        if (await call.send_as_node(asked)).error_code:
            return {"message.timestamp.type": "LogAppendTime"}
    return {f"message.timestamp.{side}.max.ms": str(INT64_MAX) for side in ("before", "after")}
