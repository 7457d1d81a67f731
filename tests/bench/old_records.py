"""Loads that read a partition once after a restart, so that the node verifies each batch's checksum."""

import os
import struct
import time
from functools import cache

from tests.bench.stage import PATIENCE_S, output_of
from tests.support.clients import wire

_VALUE = bytes(100)
_RECORDS_AT_ONCE = 8000


@cache
def _filled(stage, in_a_batch, records):
    """A topic with about so many records of 100 bytes, and their exact number."""
    topic, batch = stage.new_topic(1), wire.record_batch([_VALUE] * in_a_batch)
    in_a_request, written = _RECORDS_AT_ONCE // in_a_batch, 0
    request = wire.request(wire.PRODUCE, 3, 0, wire.produce_body({topic: [0]}, batch))
    with stage.server.connect(PATIENCE_S) as connection, connection.socket.makefile("rb") as responses:
        while written < stage.scaled(records):
            connection.send(request * in_a_request)
            for _ in range(in_a_request):
                responses.read(int.from_bytes(responses.read(4)))
            written += in_a_request * in_a_batch
    stage.expect_records(topic, written)
    return topic, written


def _restart(stage, topic, is_cached):
    stage.cluster.stop()
    for path in () if is_cached else (stage.server.folder / "data" / f"{topic}-0").glob("*.log"):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    stage.cluster.start()
    stage.records_in(topic)


def with_kcat(stage, in_a_batch, records):
    """Records a second of librdkafka, which prints nothing. All are in the page cache."""
    topic, count = _filled(stage, in_a_batch, records)
    _restart(stage, topic, is_cached=True)
    # With its defaults, librdkafka pauses for a second whenever it has fetched 100,000 records ahead.
    options = ["-o", "beginning", "-c", count, "-f", "", "-X", "queued.min.messages=10000000"]
    began = time.monotonic()
    output_of("kcat", "-C", "-b", f"127.0.0.1:{stage.server.port}", "-t", topic, "-p", 0, "-q", *options)
    return [count / (time.monotonic() - began)]


def without_decoding(stage, in_a_batch, records, is_cached):
    """MB a second of a consumer that only counts the bytes of responses of 1 MB."""
    topic, count = _filled(stage, in_a_batch, records)
    _restart(stage, topic, is_cached)
    batch_bytes = len(wire.record_batch([_VALUE] * in_a_batch))
    header = struct.Struct(f">{22 + len(topic)}xh20xi")  # as in `kafka_load.discarded_fetches`
    buffer, offset = bytearray(2 << 20), 0
    with stage.server.connect(None) as connection, connection.socket.makefile("rb") as responses:
        began = time.monotonic()
        while offset < count:
            connection.send(
                wire.request(wire.FETCH, 4, 0, wire.fetch_body(topic, 0, offset, max_bytes=1 << 20))
            )
            responses.readinto(memoryview(buffer)[: int.from_bytes(responses.read(4))])
            error, length = header.unpack_from(buffer)
            assert not error and length >= batch_bytes, f"Fetch answered error {error} and {length} bytes"
            offset += length // batch_bytes * in_a_batch
        return [count / in_a_batch * batch_bytes / (time.monotonic() - began) / 1e6]
