// A table that searches, sorts and pages its rows in the browser. Only one page of rows is in the document.

import { UNKNOWN, count } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useMemo, useRef, useState } from "../lib/preact.js";
import { Icon } from "./icons.js";

export const PAGE_ROWS = 50;
/** How the user has left each table, for when they come back. */
const views = new Map();
export const forgetViews = () => views.clear();
const collator = new Intl.Collator("en", { numeric: true });

/**
 * A column is {title, value, show, isNumber, isMinor}. `value(row)` is what it sorts and searches by, and
 * `show(row, detail)` what it shows, if that is something else. Phones leave minor columns out.
 *
 * `details(rows, options)` loads what needs calls for each row, for the rows of the current page only. It returns
 * one detail for each. The first column's value identifies a row.
 */
export function Table({ label, columns, rows, details, empty, isSearchable = rows.length > 12, isPartial, tools }) {
  const [id] = useState(`${location.hash} ${label}`);
  const [search, setSearch] = useState(views.get(id)?.search ?? "");
  // A table that has become short keeps its search box, or nobody could clear the search.
  const hasSearch = useRef(false);
  hasSearch.current ||= search !== "";
  const [order, setOrder] = useState(views.get(id)?.order ?? {});
  const [wanted, setPage] = useState(views.get(id)?.wanted ?? 0);
  views.set(id, { search, order, wanted });
  const found = useMemo(
    () => sorted(matching(rows, columns, search), columns[order.by], order.isDown),
    [rows, search, order],
  );
  const page = Math.max(0, Math.min(wanted, Math.ceil(found.length / PAGE_ROWS) - 1));
  const shown = found.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS);
  // The details wait for the whole list, so that they do not delay it.
  const detailed = details && !isPartial ? shown : [];
  const ids = detailed.map((row) => columns[0].value(row));
  // By id, so that the details stay while rows that are sorted by a changing number move.
  const load = async (options) => new Map((await details?.(detailed, options))?.map((one, at) => [ids[at], one]));
  const { data, outdated } = useLoad(load, ids.toSorted());
  if (!rows.length) return empty;

  const sortBy = (by) => {
    setOrder({ by, isDown: by === order.by ? !order.isDown : columns[by].isNumber });
    setPage(0);
  };
  const onSearch = (event) => {
    setSearch(event.target.value);
    setPage(0);
  };
  const head = (column, by) => html`
    <th
      scope="col"
      class=${classOf(column)}
      aria-sort=${by === order.by ? (order.isDown ? "descending" : "ascending") : undefined}
    >
      ${
        column.value && rows.length > 1
          ? html`<button type="button" onClick=${() => sortBy(by)}>
              ${column.title}${by === order.by && html`<${Icon} name=${order.isDown ? "down" : "up"} />`}
            </button>`
          : column.title || html`<span class="unseen">Actions</span>`
      }
    </th>
  `;
  return html`
    <div class="card">
      ${
        (isSearchable || hasSearch.current) &&
        html`<div class="toolbar">
          <${Search} label="Search ${label.toLowerCase()}" value=${search} onInput=${onSearch} />
          ${tools}
          <span class="muted push" role="status">
            ${
              search && `${count(found.length)} of `
            }${count(rows.length)}${isPartial ? " so far" : search ? "" : " in all"}
          </span>
        </div>`
      }
      <${Rows} ...${{ label, columns, head }} rows=${shown} detailAt=${(at) => (data ?? outdated)?.get(ids[at])} />
      ${!found.length && html`<p class="table-end muted">Nothing matches this search.</p>`}
      ${found.length > PAGE_ROWS && html`<${Pager} page=${page} total=${found.length} setPage=${setPage} />`}
    </div>
  `;
}

const plainHead = (column) => html`<th scope="col" class=${classOf(column)}>${column.title}</th>`;

/** One page of a table. A list that the node searches and pages uses it with `Search` and `Pager`. */
export function Rows({ label, columns, rows, head = plainHead, detailAt }) {
  const cell = (column, row, at) => html`
    <td class=${classOf(column)}>${(column.show ?? column.value)(row, detailAt?.(at)) ?? UNKNOWN}</td>
  `;
  return html`
    <div class="scroll" tabindex="0" role="group" aria-label=${label}>
      <table aria-label=${label}>
        <thead>
          <tr>
            ${columns.map(head)}
          </tr>
        </thead>
        <tbody>
          ${rows.map(
            (row, at) =>
              html`<tr key=${keyOf(row, at, columns)}>
                ${columns.map((one) => cell(one, row, at))}
              </tr>`,
          )}
        </tbody>
      </table>
    </div>
  `;
}

export const Search = ({ label, ...input }) => html`
  <span class="search">
    <${Icon} name="search" />
    <input
      type="search"
      aria-label=${label}
      placeholder=${label}
      spellcheck=${false}
      autocapitalize="off"
      ...${input}
    />
  </span>
`;

export function Pager({ page, total, setPage }) {
  const last = Math.min(total, (page + 1) * PAGE_ROWS);
  return html`
    <div class="table-end row">
      <span class="muted push">${count(page * PAGE_ROWS + 1)}–${count(last)} of ${count(total)}</span>
      <button type="button" aria-label="Previous page" disabled=${page === 0} onClick=${() => setPage(page - 1)}>
        <${Icon} name="left" />
      </button>
      <button type="button" aria-label="Next page" disabled=${last === total} onClick=${() => setPage(page + 1)}>
        <${Icon} name="right" />
      </button>
    </div>
  `;
}

/** An open dialog in a row must stay with that row when the rows move. */
const keyOf = (row, at, [first]) => (first.isId ? first.value(row) : at);

const classOf = (column) => `${column.isNumber ? "number" : ""} ${column.isMinor ? "minor" : ""}`;

function matching(rows, columns, search) {
  const needle = search.trim().toLowerCase();
  const searched = columns.filter((column) => column.value && !column.isNumber);
  return needle
    ? rows.filter((row) => searched.some((one) => String(one.value(row)).toLowerCase().includes(needle)))
    : rows;
}

function sorted(rows, column, isDown) {
  if (!column) return rows;
  const compare = column.isNumber ? (a, b) => Number(a ?? -1) - Number(b ?? -1) : collator.compare;
  return rows.toSorted((a, b) => (isDown ? -1 : 1) * compare(column.value(a), column.value(b)));
}
