// Shows the bytes of a key, a value or a header: as JSON, as text, or in hex.

import { fromBase64, hex, hexDump, readable } from "../lib/bytes.js";
import { schemaIdOf, useDecoded } from "../lib/decoding.js";
import { count, plural, sentence, size, visible, visibleLines } from "../lib/format.js";
import { parseJson } from "../lib/json.js";
import { html, useMemo, useState } from "../lib/preact.js";

const LINE_BYTES = 300;
const DUMP_BYTES = 16 * 1024;
const CHILDREN_AT_ONCE = 100;

/** The bytes on one line, or their first `most`. */
export function Line({ base64, isCut = false, most = LINE_BYTES }) {
  if (base64 === undefined) return html`<span class="muted absent">none</span>`;
  if (base64 === "") return html`<span class="muted absent">empty</span>`;
  const start = base64.slice(0, 4 * Math.floor(most / 3));
  const [bytes, isShort] = [fromBase64(start), isCut || start.length < base64.length];
  const text = readable(bytes, isShort);
  const shown = text === undefined ? html`<span class="tag">hex</span>${hex(bytes)}` : visible(text);
  return html`<bdi class="mono">${shown}${isShort && "…"}</bdi>`;
}

/** A key or value on one line: as JSON if it has a schema. `length` is its size before the node cut it. */
export function DecodedLine({ base64, length }) {
  const { json } = useDecoded(base64, length);
  if (!json) return html`<${Line} base64=${base64} />`;
  return html`<bdi class="mono">${visible(json.slice(0, LINE_BYTES))}${json.length > LINE_BYTES && "…"}</bdi>`;
}

/** All of the bytes, with a choice of views. `length` is their number before the node cut them. */
export function Value({ label, base64, length }) {
  const decoded = useDecoded(base64, length);
  const { bytes, text, json } = useMemo(() => {
    const bytes = fromBase64(base64);
    if (decoded.json) return { bytes, text: decoded.json, json: parseJson(decoded.json) ?? { text: decoded.json } };
    const text = readable(bytes, bytes.length < length);
    return { bytes, text, json: text && parseJson(text) };
  }, [base64, decoded.json]);
  const views = [json && "JSON", text !== undefined && "Text", "Hex"].filter(Boolean);
  const [chosen, choose] = useState();
  const view = views.includes(chosen) ? chosen : views[0];
  const shown = view === "Hex" ? Math.min(bytes.length, DUMP_BYTES) : bytes.length;
  const content = {
    JSON: () => html`<${Json} node=${json} depth=${0} />`,
    Text: () => visibleLines(text),
    Hex: () => hexDump(bytes.subarray(0, shown)),
  };
  return html`
    <div class="value">
      <div class="row">
        <span class="strong">${label}</span><span class="muted">${size(length)}</span>
        ${decoded.json && html`<span class="muted">schema ${schemaIdOf(base64)}</span>`}
        <span class="choices push" role="group" aria-label="View of the ${label.toLowerCase()}">
          ${views.map((one) => html`<button type="button" aria-pressed=${one === view} onClick=${() => choose(one)}>${one}</button>`)}
        </span>
      </div>
      <div class="code ${view.toLowerCase()}" tabindex="0" role="group" aria-label=${label}>${content[view]()}</div>
      ${decoded.error && html`<p class="muted">${visible(sentence(decoded.error))}</p>`}
      ${shown < length && html`<p class="muted">These are the first ${size(shown)}. A download has all of it.</p>`}
    </div>
  `;
}

function Json({ node: { key, text, children }, depth }) {
  const [isOpen, setOpen] = useState(depth === 0 || (depth === 1 && children?.length <= 5));
  const [most, setMost] = useState(CHILDREN_AT_ONCE);
  const name = key && html`<bdi class="json-key">${visible(key)}</bdi>: `;
  if (!children)
    return html`<div>${name}<bdi class=${text[0] === '"' ? "json-text" : "json-number"}>${visible(text)}</bdi></div>`;
  const [end, noun] = text === "{" ? ["}", "field"] : ["]", "item"];
  if (!children.length) return html`<div>${name}${text}${end}</div>`;
  return html`
    <details open=${isOpen} onToggle=${(event) => setOpen(event.currentTarget.open)}>
      <summary>
        ${name}${text}${!isOpen && html` <span class="muted">${plural(children.length, noun)}</span> ${end}`}
      </summary>
      ${
        isOpen &&
        html`<div class="json-children">
            ${children.slice(0, most).map((child) => html`<${Json} node=${child} depth=${depth + 1} />`)}
            ${
              children.length > most &&
              html`<button type="button" onClick=${() => setMost(5 * most)}>
                Show more (${count(children.length - most)} left)
              </button>`
            }
          </div>
          ${end}`
      }
    </details>
  `;
}
