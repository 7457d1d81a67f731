"""The metadata keys with which a gRPC client says which cluster and node a call is meant for."""

from __future__ import annotations

from typing import Final

CLUSTER_ID_KEY: Final = "odradek-cluster-id"
"""A node of another cluster refuses the call. The schema registry checks a header of this name too."""
LEADER_ID_KEY: Final = "odradek-leader-id"
"""Names the leader of the call's partitions. Any other node forwards the call to their leader."""
