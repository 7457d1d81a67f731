"""The columns of the tables of broker settings in `config/tables`."""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

RACK_AWARE_SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"


class UpdateMode(Enum):
    """Whether a setting can change while the node runs: Kafka's dynamic update mode."""

    READ_ONLY = auto()
    PER_BROKER = auto()
    CLUSTER_WIDE = auto()


class Support(Enum):
    """What Odradek does with the value of a broker setting."""

    SUPPORTED = auto()
    NOT_APPLICABLE = auto()  # ignored: it tunes a part of Kafka that Odradek does not have
    NOT_IMPLEMENTED = auto()  # ignored, with a warning
    ONLY_DEFAULT = auto()  # in Kafka it identifies or restricts clients, so any other value stops the start


READ_ONLY, PER_BROKER, CLUSTER_WIDE = UpdateMode
SUPPORTED, NOT_APPLICABLE, NOT_IMPLEMENTED, ONLY_DEFAULT = Support


class Row(NamedTuple):
    """One broker setting in a definition table. `proto/kafka/config_types` explains `type` and `allowed` (values)."""

    name: str
    type: str
    default: str | None
    allowed: str
    support: Support
    update_mode: UpdateMode = READ_ONLY
    is_internal: bool = False  # DescribeConfigs lists it only when it is set
    doc: str = ""
