"""The chart of docs/benchmarks.md: two bars for each line, from Kafka's figure to Odradek's, on a logarithmic scale.

It has a background of its own, so it stays legible on a page whose theme differs from the browser's.
"""

from html import escape
from math import ceil, floor, log2

_WIDTH, _LEFT, _RIGHT, _TOP, _ROW = 800, 410, 770, 66, 38
_STYLE = """
text{font:13px system-ui,sans-serif;fill:#1f2328}.page{fill:#fff}.note{fill:#59636e}
.grid{stroke:#d1d9e0}.syncing{fill:#2f81f7}.defaults{fill:#db6d28}
@media(prefers-color-scheme:dark){
text{fill:#e6edf3}.page{fill:#0d1117}.note{fill:#9198a1}.grid{stroke:#3d444d}}
"""
_TITLE = "How many times better Odradek is than Apache Kafka"


def _text(x, y, words, anchor="start", kind=""):
    return f'<text x="{x:.0f}" y="{y}" text-anchor="{anchor}" class="{kind}">{escape(words)}</text>'


def _bar(left, right, y, kind):
    return (
        f'<rect x="{left:.0f}" y="{y - 12}" width="{max(right - left, 1):.0f}" height="14" class="{kind}"/>'
    )


def _line(x, top, bottom, kind):
    return f'<path d="M{x:.0f} {top}V{bottom}" class="{kind}"/>'


def svg(bars):
    """`bars`: the words of a line, and how many times better Odradek is than Kafka with and without syncs."""
    powers = [log2(value) for _, *ratios in bars for value in (*ratios, 1)]
    low, high = floor(min(powers) - 0.01), ceil(max(powers) + 0.01)
    bottom = _TOP + _ROW * len(bars)

    def x(times):
        return _LEFT + (_RIGHT - _LEFT) * (log2(times) - low) / (high - low)

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{_WIDTH}" viewBox="0 0 {_WIDTH} {bottom + 32}" role="img">',
        f"<title>{_TITLE}</title><style>{_STYLE}</style>",
        '<rect width="100%" height="100%" rx="6" class="page"/>',
        _text(16, 24, _TITLE),
        _bar(16, 30, 48, "syncing") + _text(36, 48, "Kafka syncs each record, as Odradek does", kind="note"),
        _bar(340, 354, 48, "defaults") + _text(360, 48, "Kafka's defaults, which do not sync", kind="note"),
    ]
    for power in range(low, high + 1):
        label = _text(x(2**power), bottom + 18, f"{2**power:g} ×" if power else "Kafka", "middle", "note")
        parts.append(_line(x(2**power), _TOP - 2, bottom + 2, "grid") + label)
    for number, (words, syncing, defaults) in enumerate(bars):
        top = _TOP + _ROW * number + 16
        parts.append(_text(16, top + 8, words))
        for y, times, kind in (top, syncing, "syncing"), (top + 15, defaults, "defaults"):
            parts.append(
                _text(_LEFT - 12, y, f"{times:.2f}", "end") + _bar(*sorted([x(1), x(times)]), y, kind)
            )
    return "\n".join([*parts, "</svg>\n"])
