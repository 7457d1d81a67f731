// Shows records: a list whose rows unfold, and one record in full. An item is a FoundRecord of the API.

import { fromBase64 } from "../lib/bytes.js";
import { schemaIdOf } from "../lib/decoding.js";
import { count, size, time, words } from "../lib/format.js";
import { html, useMemo, useState } from "../lib/preact.js";
import { Icon } from "./icons.js";
import { Badge, Name } from "./parts.js";
import { DecodedLine, Line, Value } from "./value.js";

const HEADERS_MAX = 200;
const HEADER_BYTES = 3000;
const SHORT_KEY_BYTES = 120;

export const isMarker = ({ kind }) => Boolean(kind?.endsWith("_MARKER"));
/** The label and the explanation of a record without a value. */
const lack = ({ state }) =>
  state === "MESSAGE_STATE_DEAD"
    ? ["no copy", "The dead letter has no copy of a value. The message itself is in its topic."]
    : ["tombstone", "A tombstone has no value. In a compacted topic it deletes the earlier records of its key."];
const lengthOf = (base64, told) => told ?? (base64 ? fromBase64(base64).length : 0);

/** `columns` are further ones, as for Table. `unfolded(item)` is shown below a row that the user has opened. */
export function RecordList({ items, columns = [], unfolded, onUnfold }) {
  return html`
    <div class="scroll" tabindex="0" role="group" aria-label="Messages">
      <table class="records" aria-label="Messages">
        <thead>
          <tr>
            <th scope="col" class="offset">Offset</th>
            <th scope="col" class="partition">Partition</th>
            <th scope="col" class="time minor">Time</th>
            <th scope="col" class="key">Key</th>
            <th scope="col">Value</th>
            ${columns.map(
              ({ title, isMinor, isWide }) =>
                html`<th scope="col" class="${isWide ? "wide" : "narrow"} ${isMinor ? "minor" : ""}">${title}</th>`,
            )}
          </tr>
        </thead>
        <tbody>
          ${items.map(
            (item) =>
              html`<${Row}
                key="${item.topic}/${item.partition}/${item.record.offset}"
                ...${{ item, columns, unfolded, onUnfold }}
              />`,
          )}
        </tbody>
      </table>
    </div>
  `;
}

function Row({ item, columns, unfolded, onUnfold }) {
  const [isOpen, setOpen] = useState(false);
  const { offset, timestampMs, key } = item.record;
  const toggle = (event) => {
    if (getSelection().type === "Range" && !event.target.closest("button")) return; // the user selects text
    setOpen(!isOpen);
    if (!isOpen) onUnfold?.();
  };
  // Preact skips an element that it has drawn before. A live tail would else draw all rows for each new one.
  const cells = useMemo(
    () => html`
      <td class="offset">
        <button type="button" aria-expanded=${isOpen} aria-label="Offset ${offset} of partition ${item.partition}">
          <${Icon} name="right" />${offset}
        </button>
      </td>
      <td class="partition">${item.partition}</td>
      <td class="time minor muted">${time(timestampMs, true)}</td>
      <td class="key">${!isMarker(item) && html`<${DecodedLine} base64=${key} length=${item.keyBytes} />`}</td>
      <td><${Summary} item=${item} /></td>
      ${columns.map(({ show, isMinor }) => html`<td class=${isMinor ? "minor" : ""}>${show(item)}</td>`)}
    `,
    [item, isOpen],
  );
  return html`
    <tr class="record" onClick=${toggle}>
      ${cells}
    </tr>
    ${
      isOpen &&
      html`<tr class="unfolded">
        <td colspan=${5 + columns.length}>${unfolded(item)}</td>
      </tr>`
    }
  `;
}

function Summary({ item }) {
  if (isMarker(item)) return html`<${Badge}>${words(item.kind, "RECORD_KIND_")}<//>`;
  const { value } = item.record;
  return html`
    ${item.transaction === "RECORD_OUTCOME_ABORTED" && html`<${Badge} tone="critical">aborted<//>`}
    ${item.transaction === "RECORD_OUTCOME_OPEN" && html`<${Badge} tone="warning">uncommitted<//>`}
    ${
      value === undefined
        ? html`<${Badge}>${lack(item)[0]}<//>`
        : html`<${DecodedLine} base64=${value} length=${item.valueBytes} />`
    }
  `;
}

/** `facts` are further pairs of a label and a value. */
export function Record({ item, facts = [], actions }) {
  const { offset, timestampMs, key, value, headers } = item.record;
  const keyBytes = lengthOf(key, item.keyBytes);
  const isKeyShort = keyBytes <= SHORT_KEY_BYTES && !schemaIdOf(key);
  const isInTransaction = item.transaction && !item.transaction.endsWith("UNSPECIFIED");
  const all = [
    ...facts,
    ["Partition", item.partition],
    ["Offset", offset],
    ["Time", time(timestampMs, true)],
    !isMarker(item) && isKeyShort && ["Key", html`<${Line} base64=${key} />`],
    item.producerId >= 0 && ["Producer id", item.producerId],
    isInTransaction && ["Transaction", words(item.transaction, "RECORD_OUTCOME_")],
  ];
  return html`
    <div class="record-whole">
      <div class="stack">
        ${
          isMarker(item)
            ? html`<p>This ${words(item.kind, "RECORD_KIND_")} ends a transaction. Consumers do not get it.</p>`
            : value === undefined
              ? html`<p>${lack(item)[1]}</p>`
              : html`<${Value} label="Value" base64=${value} length=${lengthOf(value, item.valueBytes)} />`
        }
        ${!isKeyShort && html`<${Value} label="Key" base64=${key} length=${keyBytes} />`}
      </div>
      <div class="stack">
        <dl class="facts">
          ${all.filter(Boolean).map(
            ([label, fact]) =>
              html`<dt>${label}</dt>
                <dd>${fact}</dd>`,
          )}
        </dl>
        ${headers.length > 0 && html`<${Headers} headers=${headers} />`}
        <div class="row">${actions}</div>
      </div>
    </div>
  `;
}

const Headers = ({ headers }) => html`
  <p class="strong">Headers</p>
  <dl class="facts">
    ${headers.slice(0, HEADERS_MAX).map(
      ({ key, value }) =>
        html`<dt><${Name} text=${key} /></dt>
          <dd><${Line} base64=${value} most=${HEADER_BYTES} /></dd>`,
    )}
  </dl>
  ${
    headers.length > HEADERS_MAX && html`<p class="muted">${count(headers.length - HEADERS_MAX)} more are left out.</p>`
  }
`;

export const SIZE_COLUMN = {
  title: "Size",
  isMinor: true,
  show: (item) => !isMarker(item) && size(item.valueBytes),
};
