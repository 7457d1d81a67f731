// The subjects of the schema registry, and one subject with its versions.

import { get } from "../lib/api.js";
import { count, visibleLines } from "../lib/format.js";
import { indented, parseJson } from "../lib/json.js";
import { useLoad } from "../lib/load.js";
import { html, useRef, useState } from "../lib/preact.js";
import { Empty, Figures, Loaded, Name, Page, Section, Tabs } from "../ui/parts.js";
import { PAGE_ROWS, Pager, Rows, Search, Table } from "../ui/table.js";

const RELOAD_MS = 15_000;
/** A subject's page has tabs for so many versions on either side of the one that it shows. */
const NEAR_VERSIONS = 10;
/** How the user has left the list, for when they come back. */
let lastView = { search: "", page: 0 };
const formatOf = ({ schemaType }) => ({ PROTOBUF: "Protobuf", JSON: "JSON Schema" })[schemaType] ?? "Avro";

const SUBJECT = {
  title: "Subject",
  value: (row) => row.subject,
  show: (row) => html`<${Name} text=${row.subject} to=${["schemas", row.subject, row.version]} />`,
};
const VERSION = { title: "Version", isNumber: true, value: (row) => row.version };
const NAME = { title: "Name", value: (row) => row.name, show: (row) => html`<${Name} text=${row.name} />` };
const COLUMNS = [
  SUBJECT,
  { title: "Format", value: formatOf },
  { ...VERSION, title: "Latest version" },
  { title: "Schema id", isNumber: true, isMinor: true, value: (row) => row.id },
];

/** The node searches and pages the list, which may be too long to send. */
export function Schemas() {
  const [view, setView] = useState(lastView);
  lastView = view;
  const { search, page } = view;
  const query = new URLSearchParams({ search: search.trim(), offset: page * PAGE_ROWS, limit: PAGE_ROWS });
  const load = async (options) => {
    const found = await get(`schemas/summaries?${query}`, options);
    const lastPage = Math.max(0, Math.ceil(found.total / PAGE_ROWS) - 1);
    if (page > lastPage && !options.signal.aborted) setView({ search, page: lastPage });
    return { ...found, search };
  };
  const state = useLoad(load, [search, page], RELOAD_MS);
  // The last rows stay while others load, or the search box would lose the focus.
  const shown = useRef();
  shown.current = state.data ?? shown.current;
  const empty = html`<${Empty} title="No subjects" command="odradek schema register orders-value order.avsc">
    Serializers register their schemas here, with this page's address as their schema.registry.url.
  <//>`;
  const onSearch = (event) => setView({ search: event.target.value, page: 0 });
  const list = ({ total, subjects, search: searched }) => html`
    <div class="card">
      <div class="toolbar">
        <${Search} label="Search subjects" value=${search} onInput=${onSearch} />
        <span class="muted push" role="status">${count(total)} ${searched ? "found" : "in all"}</span>
      </div>
      <${Rows} label="Subjects" columns=${COLUMNS} rows=${subjects} />
      ${total === 0 && html`<p class="table-end muted">Nothing matches this search.</p>`}
      ${total > PAGE_ROWS && html`<${Pager} ...${{ page, total }} setPage=${(to) => setView({ search, page: to })} />`}
    </div>
  `;
  const content = (found) => (found.total || found.search || search ? list(found) : empty);
  return html`<${Page} title="Schemas"><${Loaded} state=${{ ...state, data: shown.current }}>${content}<//><//>`;
}

/** Returns the first and the last version, and those around the one that is shown. */
function nearby(numbers, shown) {
  const place = numbers.indexOf(shown);
  return numbers.filter((_, at) => at === 0 || at === numbers.length - 1 || Math.abs(at - place) <= NEAR_VERSIONS);
}

export function Subject({ name, rest: [wanted] }) {
  const [subject, version] = [name, wanted || "latest"].map(encodeURIComponent);
  const versions = `subjects/${subject}/versions`;
  const paths = [versions, `${versions}/${version}`, `config/${subject}?defaultToGlobal=true`];
  const state = useLoad((options) => Promise.all(paths.map((path) => get(path, options))), paths, RELOAD_MS);
  const content = ([numbers, shown, config]) => {
    const [json, references] = [parseJson(shown.schema), shown.references ?? []];
    const tabs = Object.fromEntries(nearby(numbers, shown.version).map((one) => [one, `Version ${one}`]));
    const figures = [
      ["Schema id", shown.id],
      ["Format", formatOf(shown)],
      ["Compatibility", config.compatibilityLevel.toLowerCase().replace("_", " ")],
    ];
    return html`
      <${Tabs} path=${["schemas", name]} tabs=${tabs} current=${String(shown.version)} />
      <${Figures} figures=${figures} />
      <${Section} title="Version ${shown.version}">
        <div class="code" tabindex="0" role="group" aria-label="Schema">
          ${visibleLines(json ? indented(json) : shown.schema)}
        </div>
      <//>
      ${
        references.length > 0 &&
        html`<${Section} title="References">
          <${Table} label="References" columns=${[NAME, SUBJECT, VERSION]} rows=${references} />
        <//>`
      }
    `;
  };
  return html`<${Page} title=${name} parent="Schemas"><${Loaded} state=${state}>${content}<//><//>`;
}
