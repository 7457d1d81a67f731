"""Compresses and decompresses the records of a batch with gzip, snappy, lz4 or zstd, with a limit on the output.

Decompression never produces more than its limit plus one codec block, whatever sizes the input claims, so a bomb is
found while it inflates (as in CVE-2026-111073). Codec libraries are imported at first use. Calls are thread-safe.

Framing: gzip is RFC 1952. Snappy is one raw block (librdkafka) or the xerial stream (Java, kafka-python); this module
writes the second, because the Java reader takes nothing else. lz4 is the standard frame with independent blocks, as
Java requires. zstd is the standard frame, often without a content size. The zstd library reports no error if such a
frame is cut off, so a caller must notice missing records itself, as the record readers do.
"""

from __future__ import annotations

import io
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from odradek.common.slices import Steps, finish
from odradek.proto.kafka.schema import Buffer

if TYPE_CHECKING:
    from zstandard import ZstdDecompressor

NONE: Final = 0
GZIP: Final = 1
SNAPPY: Final = 2
LZ4: Final = 3
ZSTD: Final = 4

CODEC_NAMES: Final = ("none", "gzip", "snappy", "lz4", "zstd")
"""Kafka's name of each codec number. The topic setting says `uncompressed` where a batch has 0."""

LZ4_DEFAULT_LEVEL: Final = 9
"""Kafka's default of `compression.lz4.level`. It selects the fast compressor, not level 9 of the slow one."""

_CHUNK: Final = 256 * 1024
"""The bytes that are decompressed between two yields to the event loop."""
INPUT_CHUNK: Final = 32 * 1024
"""The bytes given to a codec between two yields to the event loop. gzip compresses them in about a millisecond."""
_LARGE_SNAPPY_BLOCK: Final = 4 << 20
_STEP_S: Final = 0.0005
_MAX_GZIP_MEMBERS: Final = 16
_MAX_SNAPPY_RATIO: Final = 32
"""A copy element of 3 bytes yields at most 64: a block that claims more than this ratio lies."""
_ZSTD_MAX_WINDOW: Final = 1 << 27
"""The window of zstd level 22; libzstd and the Java client refuse larger ones as well."""

_XERIAL_MAGIC: Final = b"\x82SNAPPY\x00"
_XERIAL_HEADER: Final = _XERIAL_MAGIC + b"\x00\x00\x00\x01\x00\x00\x00\x01"
_XERIAL_BLOCK: Final = 32 * 1024
_MIN_SNAPPY_BLOCKS: Final = 64
_MIN_SNAPPY_BLOCK: Final = 256
"""The smallest average block size of a snappy stream with many blocks. Tinier ones would cost too much CPU."""


class CompressionError(ValueError):
    """Compressed records are malformed, or their codec is unknown."""


class DecompressionLimitError(CompressionError):
    """The data would decompress to more bytes than the caller allows."""


def decompress(codec: int, data: Buffer, limit: int) -> bytes:
    """Decompress all of `data`. Raises CompressionError, and DecompressionLimitError beyond `limit` bytes."""
    if codec == NONE and len(data) <= limit:
        return bytes(data)
    return finish(decompress_steps(codec, data, limit))


def decompress_steps(codec: int, data: Buffer, limit: int) -> Steps[bytes]:
    """Decompress all of `data`, up to `limit` bytes, as a generator that yields to the event loop."""
    if codec == NONE and len(data) <= min(limit, _CHUNK):
        return bytes(data)
    view, size = memoryview(data), limit + 1
    if codec == SNAPPY:
        parts = _inflate_snappy(view, size, limit)
    elif codec in (GZIP, LZ4, ZSTD):
        parts = (_inflate_gzip if codec == GZIP else _inflate_lz4 if codec == LZ4 else _inflate_zstd)(
            view, size
        )
    elif codec == NONE:
        parts = pieces(view[:size])
    else:
        raise CompressionError(f"unknown codec {codec}")
    out = yield from _join(parts)
    if len(out) > limit:
        raise DecompressionLimitError(f"{_name(codec)} data decompresses to more than {limit} bytes")
    return out


def compress(codec: int, data: Buffer, level: int | None = None) -> bytes:
    """Compress `data` in the framing that Kafka uses for `codec`. `level` is that of `compression.<codec>.level`."""
    return b"".join(compressed_pieces(codec, data, level))


def compressed_pieces(codec: int, data: Buffer, level: int | None = None) -> Iterator[Buffer]:
    """Compress `data` piece by piece, so that the caller can yield to the event loop in between. Some may be empty."""
    deflater: Any
    if codec in (NONE, SNAPPY):
        yield from pieces(data) if codec == NONE else _compress_xerial(data)
        return
    if codec == GZIP:
        deflater = zlib.compressobj(-1 if level is None else level, zlib.DEFLATED, 31)
    elif codec == LZ4:
        import lz4.frame

        deflater = lz4.frame.LZ4FrameCompressor(
            block_size=lz4.frame.BLOCKSIZE_MAX64KB,
            block_linked=False,
            compression_level=0 if level is None or level == LZ4_DEFAULT_LEVEL else level,
        )
        yield deflater.begin()
    elif codec == ZSTD:
        import zstandard

        deflater = zstandard.ZstdCompressor(level=3 if level is None else level).compressobj(len(data))
    else:
        raise CompressionError(f"unknown codec {codec}")
    yield from map(deflater.compress, pieces(data, INPUT_CHUNK))
    yield deflater.flush()


def pieces(data: Buffer, size: int = _CHUNK) -> Iterator[memoryview]:
    view = memoryview(data)
    for at in range(0, len(view), size):
        yield view[at : at + size]


def _join(parts: Iterator[Buffer]) -> Steps[bytes]:
    first, second = next(parts, b""), next(parts, None)
    if second is None:
        return bytes(first)
    # `bytes.join` would copy everything in one step. BytesIO hands out its own buffer.
    out = io.BytesIO()
    for part in chain([first, second], parts):
        out.write(part)
        yield
    return out.getvalue()


def _name(codec: int) -> str:
    return CODEC_NAMES[codec] if 0 <= codec < len(CODEC_NAMES) else str(codec)


def _inflate_gzip(data: memoryview, size: int) -> Iterator[Buffer]:
    for _ in range(_MAX_GZIP_MEMBERS):
        inflater = zlib.decompressobj(31)
        while not inflater.eof:
            source = data[:INPUT_CHUNK]  # zlib copies the input that it leaves over
            try:
                part = inflater.decompress(source, min(size, _CHUNK))
            except zlib.error as error:
                raise CompressionError(f"gzip: {error}") from error
            yield part
            size -= len(part)
            if size <= 0:
                return
            if not source and not part:
                raise CompressionError("gzip: data is cut off")
            left = inflater.unused_data if inflater.eof else inflater.unconsumed_tail
            data = data[len(source) - len(left) :]
        if bytes(data[:2]) != b"\x1f\x8b":
            return
    raise CompressionError(f"gzip: more than {_MAX_GZIP_MEMBERS} members")


def _inflate_lz4(data: memoryview, size: int) -> Iterator[Buffer]:
    import lz4.frame

    context = lz4.frame.create_decompression_context()
    has_ended = False
    while size > 0 and not has_ended:
        try:
            part, used, has_ended = lz4.frame.decompress_chunk(context, data[:_CHUNK], min(size, _CHUNK))
        except (RuntimeError, ValueError, MemoryError) as error:
            raise CompressionError(f"lz4: {error}") from error
        if not (part or used or has_ended):
            raise CompressionError("lz4: data is cut off")
        yield part
        size -= len(part)
        data = data[used:]


def _inflate_zstd(data: memoryview, size: int) -> Iterator[Buffer]:
    import zstandard

    # One decompressor serves one thread at a time: a free list, whose pop and append are atomic.
    try:
        inflater = _idle_zstd.pop()
    except IndexError:
        inflater = zstandard.ZstdDecompressor(max_window_size=_ZSTD_MAX_WINDOW)
    try:
        content_size = zstandard.frame_content_size(data)
        if 0 <= content_size < min(size, _CHUNK):
            yield inflater.decompress(data, allow_extra_data=False)
            return
        have = 0
        with inflater.stream_reader(data, read_across_frames=True) as reader:
            while have < size and (part := reader.read(min(size - have, _CHUNK))):
                have += len(part)
                yield part
        if have < min(size, content_size):
            raise CompressionError("zstd: data is cut off")
    except (zstandard.ZstdError, MemoryError) as error:
        raise CompressionError(f"zstd: {error}") from error
    finally:
        _idle_zstd.append(inflater)


_idle_zstd: list[ZstdDecompressor] = []


def _inflate_snappy(view: memoryview, size: int, limit: int) -> Iterator[Buffer]:
    if bytes(view[:8]) != _XERIAL_MAGIC:
        yield from _inflate_snappy_block(view, size, limit)
        return
    if len(view) < len(_XERIAL_HEADER):
        raise CompressionError("snappy: stream header is cut off")
    blocks = have = 0
    pos = len(_XERIAL_HEADER)
    while pos < len(view) and have < size:
        length = int.from_bytes(view[pos : pos + 4], "big")
        pos += 4
        if length <= 0 or length > len(view) - pos:
            raise CompressionError(f"snappy: block of {length} bytes with {len(view) - pos} left")
        for part in _inflate_snappy_block(view[pos : pos + length], size - have, limit - have):
            have += len(part)
            yield part
        pos += length
        blocks += 1
        if blocks > _MIN_SNAPPY_BLOCKS + have // _MIN_SNAPPY_BLOCK:
            raise CompressionError(f"snappy: {blocks} blocks for {have} bytes")


def _inflate_snappy_block(block: memoryview, size: int, limit: int) -> Iterator[Buffer]:
    import cramjam

    try:
        claimed: int = cramjam.snappy.decompress_raw_len(block)
        if claimed > limit:
            raise DecompressionLimitError(f"snappy block of {claimed} bytes where {limit} are allowed")
        if claimed > len(block) * _MAX_SNAPPY_RATIO:
            raise CompressionError(f"snappy: {len(block)} bytes cannot hold {claimed}")
        out: Any
        if claimed < _LARGE_SNAPPY_BLOCK:
            out = cramjam.snappy.decompress_raw(block)
        else:  # the library cannot pause inside a block, but it releases the interpreter lock
            pool = ThreadPoolExecutor(1, "snappy")
            running = pool.submit(cramjam.snappy.decompress_raw, block)
            pool.shutdown(wait=False)
            while wait([running], _STEP_S).not_done:
                yield b""
            out = running.result()
    except cramjam.DecompressionError as error:
        raise CompressionError(str(error)) from error
    yield from pieces(memoryview(out)[:size])


def _compress_xerial(data: Buffer) -> Iterator[Buffer]:
    import cramjam

    yield _XERIAL_HEADER
    for piece in pieces(data, _XERIAL_BLOCK):
        block = bytes(cramjam.snappy.compress_raw(piece))
        yield len(block).to_bytes(4, "big") + block
