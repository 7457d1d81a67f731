// Plots series over time, with uPlot. The figures above the plot are the newest values, or those under the pointer.

import { time } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import uPlot from "../vendor/uplot.js";

const HEIGHT = 132;
const SPAN_S_MIN = 60;

/**
 * `times` are in seconds, and each of `series` is {label, values}. A value of null leaves a gap.
 * `isBytes` puts the lines of the grid at powers of two.
 */
export function Plot({ title, note, times, series, format, isBytes }) {
  const figure = useRef(null);
  const plot = useRef(null);
  const [pointed, setPointed] = useState(null);
  useEffect(() => {
    const area = figure.current.querySelector(".plot-area");
    const made = (plot.current = new uPlot(options(figure.current, series, format, isBytes, setPointed), [[]], area));
    const resizing = new ResizeObserver(() => made.setSize({ width: area.clientWidth, height: HEIGHT }));
    resizing.observe(area);
    const redraw = () => made.redraw();
    addEventListener("theme", redraw);
    return () => {
      removeEventListener("theme", redraw);
      resizing.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current.setData([times, ...series.map((one) => one.values)]), [times]);

  const at = pointed ?? times.length - 1;
  return html`
    <figure class="plot card" ref=${figure}>
      <figcaption>
        <div class="row">
          <h3>${title}</h3>
          <span class="muted push">${pointed === null ? note : time(times[at] * 1000).slice(11)}</span>
        </div>
        <div class="row">
          ${series.map(
            ({ label, values }, index) => html`
              <span>
                <i class="swatch series-${index}" /><b>${format(values[at])}</b> <span class="muted">${label}</span>
              </span>
            `,
          )}
        </div>
      </figcaption>
      <div class="plot-area" aria-hidden="true" />
    </figure>
  `;
}

function options(figure, series, format, isBytes, setPointed) {
  // Colours are functions, so that a redraw finds those of the current theme.
  const style = (selector, property) => () => getComputedStyle(figure.querySelector(selector) ?? figure)[property];
  const axis = {
    stroke: style(".muted", "color"),
    font: `11px ${getComputedStyle(figure).fontFamily}`,
    ticks: { show: false },
  };
  const clock = (_, ticks, __, ___, step) => ticks.map((one) => time(one * 1000).slice(11, step < 60 ? 19 : 16));
  return {
    width: 0,
    height: HEIGHT,
    padding: [8, 12, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    hooks: { setCursor: [(plot) => setPointed(plot.cursor.idx ?? null)] },
    scales: {
      x: { range: ({ data: [times] }) => span(times[0] ?? Date.now() / 1000, times.at(-1) ?? Date.now() / 1000) },
      y: { range: (_, __, most) => [0, Math.max(2, 1.15 * most)] },
    },
    axes: [
      { ...axis, size: 28, gap: 9, space: 56, grid: { show: false }, values: clock },
      {
        ...axis,
        size: isBytes ? 70 : 56,
        space: 28,
        gap: 8,
        incrs: isBytes ? Array.from({ length: 50 }, (_, power) => 2 ** power) : undefined,
        grid: { stroke: style(":scope", "borderTopColor"), width: 1 },
        values: (_, ticks) => ticks.map((one) => (one ? format(one) : "0")),
      },
    ],
    series: [
      {},
      ...series.map((_, index) => ({
        stroke: style(`.series-${index}`, "backgroundColor"),
        fill: () => style(`.series-${index}`, "backgroundColor")().replace(")", ", 0.07)"),
        width: 1.5,
        // A value between two gaps has no line.
        points: { show: false, size: 4, filter: (plot, at) => alone(plot.data[at]) },
      })),
    ],
  };
}

const span = (first, last) => [Math.min(first, last - SPAN_S_MIN), last];
const alone = (values) =>
  [...values.keys()].filter((at) => values[at] !== null && (values[at - 1] ?? values[at + 1] ?? null) === null);
