// The users, ACLs and quotas of the cluster.

import { list } from "../lib/api.js";
import { count, size, words } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Badge, Empty, Loaded, Name, Page, Tabs } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const text = (title, value, isMinor) => ({
  title,
  value,
  isMinor,
  show: (row) => html`<${Name} text=${value(row)} />`,
});
const entity = (title, field) => ({
  title,
  value: (quota) => quota.entity[field] ?? "",
  show: ({ entity: { [field]: name } }) =>
    name === "" ? html`<${Badge}>default<//>` : name && html`<${Name} text=${name} />`,
});
const limit = ([name, value]) =>
  html`<p>
    <span class="mono muted">${name}</span> ${name.endsWith("byte_rate") ? `${size(value)}/s` : count(value)}
  </p>`;

/** By the word in the address, which is also the field of the response. */
const LISTS = {
  users: {
    label: "Users",
    method: "ListUsers",
    columns: [text("Name", (user) => user.name), text("Mechanisms", (user) => user.mechanisms.join(", "))],
    empty: [
      "No users",
      "These are the users with SCRAM passwords. Those of certificates, OAuth and PLAIN are not stored in the cluster.",
      "odradek user set NAME",
    ],
  },
  acls: {
    label: "ACLs",
    method: "ListAcls",
    columns: [
      text("Principal", (acl) => acl.principal),
      {
        title: "Permission",
        value: (acl) => (acl.deny ? "deny" : "allow"),
        show: (acl) => html`<${Badge} tone=${acl.deny ? "critical" : "good"}>${acl.deny ? "deny" : "allow"}<//>`,
      },
      text("Operation", (acl) => words(acl.operation, "ACL_OPERATION_")),
      text("On", (acl) => words(acl.resourceType, "ACL_RESOURCE_TYPE_")),
      {
        title: "Name",
        value: (acl) => acl.resourceName,
        show: (acl) => html`<${Name} text=${acl.resourceName} /> ${acl.prefixed && html`<${Badge}>prefix<//>`}`,
      },
      text("From", (acl) => (acl.host && acl.host !== "*" ? acl.host : "any host"), true),
    ],
    empty: ["No ACLs", "An ACL allows or denies a user an operation.", "odradek acl add --help"],
  },
  quotas: {
    label: "Quotas",
    method: "ListQuotas",
    columns: [
      entity("User", "user"),
      entity("Client id", "clientId"),
      entity("Address", "ip"),
      { title: "Limits", show: (quota) => Object.entries(quota.values).sort().map(limit) },
    ],
    empty: ["No quotas", "A quota limits the bytes or requests of a user or a client.", "odradek quota set --help"],
  },
};
const TABS = Object.fromEntries(Object.entries(LISTS).map(([tab, { label }]) => [tab, label]));

export function Access({ name }) {
  const tab = Object.hasOwn(LISTS, name) ? name : "users";
  const { hasAuthorizer } = useSession();
  return html`
    <${Page} title="Access">
      <${Tabs} path=${["access"]} tabs=${TABS} current=${tab} />
      ${
        tab === "acls" && !hasAuthorizer
          ? html`<${Empty} title="This cluster has no authorizer">
              Every client may do everything. The setting <code>authorizer.class.name</code> turns ACLs on.
            <//>`
          : html`<${List} field=${tab} ...${LISTS[tab]} />`
      }
    <//>
  `;
}

function List({ field, label, method, columns, empty: [title, advice, command] }) {
  const state = useLoad((options) => list(`SecurityService/${method}`, field, {}, options), [field], 10_000);
  const empty = html`<${Empty} title=${title} command=${command}>${advice}<//>`;
  return html`<${Loaded} state=${state}>
    ${(rows) => html`<${Table} isPartial=${state.isPartial} ...${{ label, columns, rows, empty }} />`}
  <//>`;
}
