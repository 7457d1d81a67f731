"""Splits ASN.1 data in DER into its elements, for the places where `cryptography` does not expose the bytes."""

from __future__ import annotations

from typing import Final, NamedTuple

INTEGER: Final = 0x02
_CONSTRUCTED: Final = 0x20
_OPEN_LENGTH: Final = 0x80
"""BER's indefinite length, which Bouncy Castle writes in PKCS12: two zeros end the element."""
_DEPTH_MAX: Final = 32


class Element(NamedTuple):
    """One ASN.1 element: its tag, its content, and its whole encoding with tag and length."""

    tag: int
    content: bytes
    encoded: bytes


def elements(data: bytes) -> list[Element]:
    """Returns the elements that follow one another in `data`. Raises ValueError."""
    found, at = [], 0
    while at < len(data):
        found.append(_element(data, at, 0))
        at += len(found[-1].encoded)
    return found


def first(data: bytes) -> Element:
    return _element(data, 0, 0)


def _element(data: bytes, at: int, depth: int) -> Element:
    start = at + 2
    if start > len(data) or depth > _DEPTH_MAX:
        raise ValueError("an ASN.1 element is cut off")
    tag, size = data[at:start]
    if size == _OPEN_LENGTH:
        end = start
        while not data.startswith(b"\0\0", end):
            end += len(_element(data, end, depth + 1).encoded)
        return Element(tag, data[start:end], data[at : end + 2])
    if size & 0x80:
        start += size & 0x7F
        size = int.from_bytes(data[at + 2 : start])
    if start + size > len(data):
        raise ValueError("an ASN.1 element is cut off")
    return Element(tag, data[start : start + size], data[at : start + size])


def octets(string: Element) -> bytes:
    """The content of an OCTET STRING, which BER may cut into pieces. Raises ValueError."""
    if string.tag & _CONSTRUCTED:
        return b"".join(one.content for one in elements(string.content))
    return string.content


def children(encoded: bytes) -> list[Element]:
    (parent,) = elements(encoded)
    return elements(parent.content)


def dotted(identifier: bytes) -> str:
    """Decodes the content of an OBJECT IDENTIFIER to its dotted form, such as 2.5.4.3."""
    arcs, arc = [], 0
    for byte in identifier:
        arc = arc << 7 | byte & 0x7F
        if not byte & 0x80:
            arcs.append(arc)
            arc = 0
    if not arcs:
        raise ValueError("an ASN.1 identifier is empty")
    top = min(arcs[0] // 40, 2)
    return ".".join(map(str, [top, arcs[0] - 40 * top, *arcs[1:]]))


def identified(element: Element) -> tuple[str, list[Element]]:
    """The OBJECT IDENTIFIER with which a SEQUENCE begins, and its other elements. Raises ValueError."""
    identifier, *rest = elements(element.content)
    return dotted(identifier.content), rest
