"""Cuts ASN.1 in DER into its elements, for the few places where `cryptography` does not give the bytes."""

from __future__ import annotations

from typing import NamedTuple


class Element(NamedTuple):
    tag: int
    content: bytes
    encoded: bytes


def elements(data: bytes) -> list[Element]:
    """Those that follow one another in `data`. Raises ValueError."""
    found = []
    while data:
        tag, size = data[:2]
        start = 2
        if size & 0x80:
            start += size & 0x7F
            size = int.from_bytes(data[2:start])
        if start + size > len(data):
            raise ValueError("an ASN.1 element is cut off")
        found.append(Element(tag, data[start : start + size], data[: start + size]))
        data = data[start + size :]
    return found


def children(encoded: bytes) -> list[Element]:
    """Of one SEQUENCE or SET. Raises ValueError."""
    (parent,) = elements(encoded)
    return elements(parent.content)


def dotted(identifier: bytes) -> str:
    """The content of an OBJECT IDENTIFIER, such as 2.5.4.3."""
    arcs, arc = [], 0
    for byte in identifier:
        arc = arc << 7 | byte & 0x7F
        if not byte & 0x80:
            arcs.append(arc)
            arc = 0
    first = min(arcs[0] // 40, 2)
    return ".".join(map(str, [first, arcs[0] - 40 * first, *arcs[1:]]))
