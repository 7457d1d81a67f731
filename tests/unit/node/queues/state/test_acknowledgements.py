"""Any client can send the tagged fields of a node's own consumers, so the leader bounds them."""

from types import SimpleNamespace

import pytest

from odradek.node.queues.state.acknowledgements import (
    DAMAGE_RETRY_MS,
    PUT_BACK,
    RELEASE,
    parse_acknowledgements,
)
from odradek.proto.kafka.messages.share import ShareAcknowledgeRequest


@pytest.mark.parametrize("topic_delay_ms_max", [0, 86_400_000])
@pytest.mark.parametrize("asked_ms", [DAMAGE_RETRY_MS, 2**63 - 1])
def test_the_delay_of_a_put_back_has_a_bound_of_its_own(topic_delay_ms_max, asked_ms):
    log = SimpleNamespace(
        offsets=SimpleNamespace(log_end=1), config=SimpleNamespace(queue_max_delay_ms=topic_delay_ms_max)
    )
    batch = ShareAcknowledgeRequest.AcknowledgementBatch(
        first_offset=0, last_offset=0, acknowledge_types=[RELEASE], own_type=PUT_BACK, delay_ms=asked_ms
    )
    (parsed,) = parse_acknowledgements([batch], allows_renew=False, log=log)
    assert (parsed.kind, parsed.delay_ms) == (PUT_BACK, DAMAGE_RETRY_MS)
