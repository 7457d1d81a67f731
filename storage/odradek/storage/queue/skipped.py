"""The records that have left a queue out of turn, before a cursor took them: the cancelled and the expired ones."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

PAGE: Final = 60
"""The offsets in a page of `cancelled`. Its bits fit a signed 64-bit number."""


@dataclass(slots=True)
class Skipped:
    """The records that the cursors of one share group pass without opening them. It says nothing of taken records."""

    cancelled: dict[int, int] = field(default_factory=dict)
    """A bit for each offset, by the number of its page."""
    sweeps: list[tuple[int, int]] = field(default_factory=list)
    """Pairs of an end offset and a time. The records below that offset which had expired by then are skipped. So any
    number of expired records costs one pair, however they are mixed with others."""
    changed_pages: set[int] = field(default_factory=set)

    def copy(self) -> Skipped:
        return Skipped(self.cancelled.copy(), self.sweeps.copy())

    def cancel(self, offset: int) -> None:
        page, bit = divmod(offset, PAGE)
        self.cancelled[page] = self.cancelled.get(page, 0) | 1 << bit
        self.changed_pages.add(page)

    def cancel_between(self, first: int, end: int) -> None:
        for page in range(first // PAGE, -(-end // PAGE)):
            if bits := _bits_between(page, first, end):
                self.cancelled[page] = self.cancelled.get(page, 0) | bits
                self.changed_pages.add(page)

    def cancelled_between(self, first: int, end: int) -> Iterator[int]:
        for page, bits in self._pages(first, end):
            yield from (page * PAGE + bit for bit in range(bits.bit_length()) if bits >> bit & 1)

    def forget_cancelled(self, first: int, end: int) -> None:
        for page, bits in self._pages(first, end):
            if rest := self.cancelled.pop(page) & ~bits:
                self.cancelled[page] = rest
            self.changed_pages.add(page)

    def add_sweep(self, end: int, time_ms: int) -> None:
        self.sweeps = [one for one in self.sweeps if one[0] > end or one[1] > time_ms] + [(end, time_ms)]

    def forget_below(self, offset: int) -> None:
        self.forget_cancelled(0, offset)
        self.sweeps = [one for one in self.sweeps if one[0] > offset]

    def truncate(self, offset: int) -> None:
        self.forget_cancelled(offset, (max(self.cancelled, default=0) + 1) * PAGE)
        self.sweeps = [(min(end, offset), time_ms) for end, time_ms in self.sweeps]

    def _pages(self, first: int, end: int) -> Iterator[tuple[int, int]]:
        """Yield the pages that have cancelled offsets from `first` to `end`, each with the bits of these."""
        pages, known = range(first // PAGE, -(-end // PAGE)), self.cancelled
        for page in pages if len(pages) < len(known) else list(filter(pages.__contains__, known)):
            if bits := known.get(page, 0) & _bits_between(page, first, end):
                yield page, bits


def _bits_between(page: int, first: int, end: int) -> int:
    low = max(first - page * PAGE, 0)
    high = min(end - page * PAGE, PAGE)
    return (-1 << low) & ~(-1 << high)
