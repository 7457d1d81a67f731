// The list of AMQP's policies.

import { APPLIES_TO, DeletePolicy, SetPolicy } from "../changes/policies.js";
import { list } from "../lib/api.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { ChangeButton } from "../ui/change.js";
import { Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const text = (title, field, isMinor) => ({
  title,
  isMinor,
  value: (policy) => policy[field],
  show: (policy) => html`<${Name} text=${policy[field]} />`,
});
// The key keeps an open dialog from passing to another policy when the rows move.
const actions = (policy) => html`
  <span class="row" key=${JSON.stringify([policy.virtualHost, policy.name])}>
    <${ChangeButton} label="Change" name="Change ${policy.name}" dialog=${SetPolicy} policy=${policy} />
    <${ChangeButton} label="Delete" name="Delete ${policy.name}" dialog=${DeletePolicy} policy=${policy} />
  </span>
`;
const COLUMNS = [
  text("Policy", "name"),
  text("Virtual host", "virtualHost", true),
  {
    ...text("Pattern", "pattern"),
    show: ({ pattern }) => (pattern ? html`<${Name} text=${pattern} />` : html`<span class="muted">every name</span>`),
  },
  { title: "Applies to", isMinor: true, value: (policy) => APPLIES_TO[policy.applyTo] ?? policy.applyTo },
  { title: "Priority", isNumber: true, isMinor: true, value: (policy) => policy.priority },
  text("Definition", "definition"),
  { title: "", show: actions },
];

export function Policies() {
  const state = useLoad((options) => list("QueueService/ListPolicies", "policies", {}, options), []);
  const empty = html`<${Empty} title="No policies">
    A policy gives a TTL, a length limit or a dead-letter exchange to the AMQP queues whose names match a pattern. It is
    listed for users who may describe all topics of its virtual host.
  <//>`;
  const create = html`<${ChangeButton}
    label="Set policy"
    kind="primary"
    icon="plus"
    dialog=${SetPolicy}
    others=${state.data}
  />`;
  return html`
    <${Page} title="AMQP policies" parent="Queues" actions=${create}>
      <${Loaded} state=${state}>
        ${(rows) => html`<${Table} label="Policies" columns=${COLUMNS} ...${{ rows, empty }} />`}
      <//>
    <//>
  `;
}
