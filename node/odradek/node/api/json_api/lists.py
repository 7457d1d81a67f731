"""The limits of the lists in a JSON request, and a quick count that finds a list beyond its limit. Pure.

Converting an element costs many times more than counting it, so a list is counted first.
"""

from __future__ import annotations

import re
from typing import Final

from odradek.common.slices import Steps
from odradek.node.api.grpc.arguments import RECORDS_MAX
from odradek.node.api.grpc.paging import PAGE_SIZE_MAX
from odradek.node.gateway.browse.runs import HEADERS_MAX

ELEMENTS_MAX: Final = 100_000
"""The limit of each list or map that has none of its own."""
OWN_LIMITS: Final = {
    "odradek.v1.ListGroupLagsRequest.group_ids": PAGE_SIZE_MAX,
    "odradek.v1.PublishRequest.records": RECORDS_MAX,
    "odradek.v1.Record.headers": HEADERS_MAX,
}

_PIECE_BYTES: Final = 64 * 1024
_LEVELS: Final = 8
_STRING: Final = rb'"(?>[^"\\]++|\\.)*+"'


def _nested(levels: int) -> bytes:
    """Return a pattern for a list or an object of at most this many levels. It checks only quotes and brackets."""
    inner = b"|" + _nested(levels - 1) if levels > 1 else b""
    return rb'[\[{](?>[^"\[\]{}]++|%b%b)*+[\]}]' % (_STRING, inner)


_ELEMENT: Final = rb'(?>[^"\[\]{},]++|%b|%b)++,' % (_STRING, _nested(_LEVELS))
"""An element of a list, or an entry of a map, with the comma after it."""
_RUNS: Final = [(length, re.compile(b"(?:%b){%d}" % (_ELEMENT, length))) for length in (100, 1)]


def has_more_than(count: int, text: bytes | bytearray, start: int) -> Steps[bool]:
    """Return whether more than `count` elements of a list or a map begin at `start`.

    The count ends with False at an element that is very long or deep. The conversion then finds the limit itself."""
    for length, run in _RUNS:
        while count > 0 and (found := run.match(text, start, start + _PIECE_BYTES)):
            start, count = found.end(), count - length
            yield
    return count <= 0
