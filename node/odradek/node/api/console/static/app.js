// The frame of the console: the login, the menu, and the choice of the page. Start reading here.

import { events, finishLogouts, isLoggingOut, logOut, post } from "./lib/api.js";
import { useLoad } from "./lib/load.js";
import { html, render, useEffect, useErrorBoundary, useRef, useState } from "./lib/preact.js";
import { go, link, useRoute } from "./lib/route.js";
import { Session } from "./lib/session.js";
import { Access } from "./pages/access.js";
import { Exchanges } from "./pages/exchanges.js";
import { Group } from "./pages/group.js";
import { Groups } from "./pages/groups.js";
import { Door, Login, Unconfirmed } from "./pages/login.js";
import { Node } from "./pages/node.js";
import { Overview } from "./pages/overview.js";
import { Policies } from "./pages/policies.js";
import { Queue } from "./pages/queue.js";
import { Queues } from "./pages/queues.js";
import { Schemas, Subject } from "./pages/schemas.js";
import { SnsTopics } from "./pages/sns.js";
import { Topic } from "./pages/topic.js";
import { Topics } from "./pages/topics.js";
import { Transactions } from "./pages/transactions.js";
import { Icon } from "./ui/icons.js";
import { Badge, Empty, Failure, Name, Notice, Page } from "./ui/parts.js";
import { forgetViews } from "./ui/table.js";

const MENU = {
  overview: "Overview",
  topics: "Topics",
  groups: "Groups",
  queues: "Queues",
  schemas: "Schemas",
  transactions: "Transactions",
  access: "Access",
};
/** By the first word of the address: the page for #/topics, and that for #/topics/NAME. */
const PAGES = new Map([
  ["overview", [Overview]],
  ["nodes", [Overview, Node]],
  ["topics", [Topics, Topic]],
  ["groups", [Groups, Group]],
  ["queues", [Queues, Queue]],
  ["exchanges", [Exchanges]],
  ["policies", [Policies]],
  ["sns-topics", [SnsTopics]],
  ["schemas", [Schemas, Subject]],
  ["transactions", [Transactions]],
  ["access", [Access, Access]],
]);
/** The entry of the menu for a page that has none of its own. */
const LISTED_UNDER = new Map([
  ["nodes", "overview"],
  ["exchanges", "queues"],
  ["policies", "queues"],
  ["sns-topics", "queues"],
]);
const THEME_KEY = "odradek.theme";
/** A node that has not answered for this long is shown as gone. */
const SILENT_MS = 8000;
const RESULT_MS = 6000;

const reload = () => events.dispatchEvent(new Event("changed"));
const prefersDark = matchMedia("(prefers-color-scheme: dark)");

async function loadSession(options) {
  await finishLogouts();
  const session = await post("console/session", {}, { ...options, field: "principal", timeoutMs: SILENT_MS });
  return { ...session, isLoggingOut: isLoggingOut() };
}

function App() {
  // A logout takes the user's pages away at once, also while the node does not answer.
  const [logouts, setLogouts] = useState(0);
  const { data: session, error } = useLoad(loadSession, [logouts], 3000);
  const onLogout = (section) => {
    logOut();
    go([section]); // the rest of the address has the user's names and searches
    setLogouts(logouts + 1);
  };
  useEffect(() => {
    // Only once, or the pages that are refused would keep each other loading.
    events.addEventListener("login-needed", reload, { once: true });
    return () => events.removeEventListener("login-needed", reload);
  }, [session?.principal]);
  if (!session)
    return error && html`<${Door}><${Failure} error=${error} />${isLoggingOut() && html`<${Unconfirmed} />`}<//>`;
  if (session.refusal) return html`<${Door}><${Failure} error=${{ message: session.refusal }} /><//>`;
  if (session.principal === null) return html`<${Login} session=${session} onLogin=${reload} />`;
  return html`
    <${Session.Provider} value=${{ ...session, isGone: Boolean(error) }}>
      <${Frame} key=${session.principal} ...${{ session, error, onLogout }} />
    <//>
  `;
}

function Frame({ session, error, onLogout }) {
  useState(forgetViews); // before the first table is drawn, since they may be those of another user
  const {
    path: [first, name, ...rest],
    query,
  } = useRoute();
  const section = first || (session.mayDescribeCluster ? "overview" : "topics");
  const main = useRef(null);
  const isFirst = useRef(true);
  useEffect(() => {
    // The browser does this when it loads a page, but not when only the "#" changes.
    if (!isFirst.current && document.activeElement === document.body) main.current.focus();
    isFirst.current = false;
    scrollTo(0, 0);
  }, [section, name]);
  const current = LISTED_UNDER.get(section) ?? section;
  return html`
    <header class="side">
      <button type="button" class="skip" onClick=${() => main.current.focus()}>Skip to the content</button>
      <a class="brand" href="#/"><img src="console/icon.svg" alt="" />Odradek</a>
      <nav aria-label="Pages">
        ${Object.entries(MENU).map(
          ([page, label]) =>
            html`<a href=${link([page])} aria-current=${page === current && "page"}>
              <${Icon} name=${page} />${label}
            </a>`,
        )}
      </nav>
      <${Account} session=${session} onLogout=${() => onLogout(current)} />
    </header>
    <main ref=${main} tabindex="-1">
      ${error && html`<${Failure} error=${error}>This page shows what it loaded last, and keeps trying.<//>`}
      <${Content} key="${section}/${name}" page=${PAGES.get(section)?.[name ? 1 : 0]} ...${{ name, rest, query }} />
      <${Result} />
    </main>
  `;
}

function Content({ page, ...route }) {
  const [fault] = useErrorBoundary(console.error);
  if (fault)
    return html`<${Notice} tone="critical">
      A fault in the console ended this page: ${String(fault)}. Load it again.
    <//>`;
  if (page) return html`<${page} ...${route} />`;
  return html`<${Page} title="Not found">
    <${Empty} title="The console has no such page">Choose one from the menu.<//>
  <//>`;
}

const Account = ({ session, onLogout }) => html`
  <div class="account">
    <div class="who">
      ${
        session.readOnly &&
        html`<span title="See the setting odradek.http.api"><${Badge} tone="warning">Read-only<//></span>`
      }
      ${
        session.principal !== "User:ANONYMOUS" &&
        html`<span class="strong"><${Name} text=${session.principal.replace(/^User:/, "")} /></span>`
      }
      <span class="muted minor">Node ${session.nodeId} · ${session.version}</span>
    </div>
    <button
      type="button"
      class="quiet"
      aria-label="Switch between light and dark"
      title="Light or dark"
      onClick=${switchTheme}
    >
      <${Icon} name="theme" />
    </button>
    ${
      session.logins.length > 0 &&
      html`<button type="button" class="quiet" aria-label="Log out" title="Log out" onClick=${onLogout}>
        <${Icon} name="logout" />
      </button>`
    }
  </div>
`;

/** Tells the result of the last change. */
function Result() {
  const [text, setText] = useState();
  useEffect(() => {
    const show = (event) => setText(event.detail);
    events.addEventListener("result", show);
    return () => events.removeEventListener("result", show);
  }, []);
  useEffect(() => {
    const timer = setTimeout(setText, RESULT_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return html`<div class="result" role="status">${text && html`<p><${Icon} name="good" />${text}</p>`}</div>`;
}

/** The theme is that of the system, until the user chooses the other one. */
function applyTheme() {
  document.documentElement.dataset.theme = localStorage.getItem(THEME_KEY) ?? (prefersDark.matches ? "dark" : "light");
  dispatchEvent(new Event("theme"));
}

function switchTheme() {
  const wantsDark = document.documentElement.dataset.theme !== "dark";
  if (wantsDark === prefersDark.matches) localStorage.removeItem(THEME_KEY);
  else localStorage.setItem(THEME_KEY, wantsDark ? "dark" : "light");
  applyTheme();
}

applyTheme();
prefersDark.addEventListener("change", applyTheme);
document.getElementById("unloaded").remove();
render(html`<${App} />`, document.getElementById("app"));
