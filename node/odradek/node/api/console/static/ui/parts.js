// The small parts of which pages are made.

import { sentence, visible, visibleName } from "../lib/format.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { link } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { Icon } from "./icons.js";

/** A user's text, such as a name. With `to`, it is a link to that page. */
export function Name({ text, to }) {
  const name = html`<bdi class="name">${visibleName(text)}</bdi>`;
  return to ? html`<a href=${link(to)}>${name}</a>` : name;
}

/** `tone` is "good", "note", "warning" or "critical"; without one the badge is grey. */
export const Badge = ({ tone = "", children }) => html`<span class="badge ${tone}">${children}</span>`;

/** A page with its heading. `parent` is the name of the list above it. */
export function Page({ title, parent, about, actions, children }) {
  useEffect(() => void (document.title = `${visible(title)} · Odradek`), [title]);
  return html`
    <header class="page-head">
      <div>
        <div class="page-title">
          ${parent && html`<a href=${link([parent.toLowerCase()])}>${parent}</a><${Icon} name="right" />`}
          <h1><${Name} text=${title} /></h1>
        </div>
        ${about && html`<p class="muted">${about}</p>`}
      </div>
      <div class="row">${actions}</div>
    </header>
    ${children}
  `;
}

export const Section = ({ title, about, children }) => html`
  <section class="section">
    <header>
      <h2>${title}</h2>
      ${about && html`<p class="muted">${about}</p>`}
    </header>
    ${children}
  </section>
`;

/** Links to the parts of the page at `path`. `tabs` maps the last word of their addresses to their labels. */
export const Tabs = ({ path, tabs, current }) => html`
  <nav class="tabs" aria-label="Parts of this page">
    ${Object.entries(tabs).map(
      ([tab, label]) => html`<a href=${link([...path, tab])} aria-current=${tab === current && "page"}>${label}</a>`,
    )}
  </nav>
`;

/** A row of figures. Each is [label, value, tone]. */
export const Figures = ({ figures }) => html`
  <dl class="figures card">
    ${figures.map(
      ([label, value, tone]) =>
        html`<div>
          <dt>${label}</dt>
          <dd class=${tone || ""}>${value}</dd>
        </div>`,
    )}
  </dl>
`;

export const Notice = ({ tone = "note", children }) => html`
  <div class="notice ${tone}" role=${tone === "critical" ? "alert" : "status"}>
    <${Icon} name=${tone} />
    <div>${children}</div>
  </div>
`;

/** Says that there is nothing to show, and what to do about it. */
export const Empty = ({ title, command, children }) => html`
  <div class="empty card">
    <p class="strong">${title}</p>
    ${children && html`<p class="muted">${children}</p>`} ${command && html`<${Command} text=${command} />`}
  </div>
`;

const ADVICE = {
  unreachable: "Start it, or open the console of another node.",
  unavailable: "The Overview says which nodes are down.",
  deadline_exceeded: "The Overview says which nodes are down.",
  permission_denied: "An administrator can allow it with odradek acl add.",
};
const adviceFor = ({ advice, code, message }) => advice ?? (/api|http/.test(message) ? "" : ADVICE[code]);

export const Failure = ({ error, tone = "critical", children }) => html`
  <${Notice} tone=${tone}>
    ${visible(sentence(error.message))} ${adviceFor(error)} ${children}
  <//>
`;

export const Loading = () => html`<div class="loading card" role="status" aria-label="Loading"><i /><i /><i /></div>`;

/** Shows the result of `useLoad`: a placeholder, the error, or `children(data)`. */
export function Loaded({ state: { data, error }, children }) {
  // `app.js` tells once for the whole page that the node does not answer.
  const hasFailed = !useSession().isGone && error;
  if (data === undefined) return hasFailed ? html`<${Failure} error=${error} />` : html`<${Loading} />`;
  return html`
    ${hasFailed && html`<${Failure} error=${error} tone="warning">This is what was loaded last.<//>`}
    ${
      data.errors?.length > 0 && html`<${Notice} tone="warning">This list is incomplete: ${data.errors.join("; ")}.<//>`
    }
    ${(data.length > 0 || !data.errors?.length) && children(data)}
  `;
}

export function Command({ text }) {
  const code = useRef(null);
  const [isCopied, setCopied] = useState(false);
  const copy = async () => {
    // Browsers have no `clipboard` for pages that come from another machine without TLS.
    getSelection().selectAllChildren(code.current);
    await (navigator.clipboard?.writeText(text) ?? Promise.reject()).catch(() => document.execCommand("copy"));
    setCopied(true);
    setTimeout(() => setCopied(false), 1500);
  };
  return html`
    <span class="command">
      <code ref=${code} tabindex=${text.length > 300 ? 0 : undefined}>${text}</code>
      <button type="button" class="quiet" aria-label=${isCopied ? "Copied" : "Copy the command"} onClick=${copy}>
        <${Icon} name=${isCopied ? "check" : "copy"} />
      </button>
    </span>
  `;
}
