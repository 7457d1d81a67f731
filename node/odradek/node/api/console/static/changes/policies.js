// Sets and deletes AMQP's policies. `policy` is an AmqpPolicy of the API.

import { call, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { sentence, visible } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Field, requireUnchanged, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";

const NEW_POLICY = { virtualHost: "/", name: "", pattern: "", definition: "", applyTo: "all", priority: 0 };
/** The words for each value of `applyTo`. */
export const APPLIES_TO = {
  all: "queues and exchanges",
  queues: "queues",
  classic_queues: "classic queues",
  quorum_queues: "quorum queues",
  exchanges: "exchanges",
};
/** The keys that can delete messages which are stored already. */
const MAY_DELETE = /max-length|expires/;

/** Returns the policy as it was when the dialog opened, and a function for `run` that refuses if it has changed. */
function useSeenPolicy(latest) {
  const [seen] = useState(latest);
  const requireSamePolicy = async () => {
    const policies = await list("QueueService/ListPolicies", "policies", { virtualHost: seen.virtualHost });
    const now = policies.find((one) => one.name === seen.name);
    requireUnchanged(`The policy ${seen.name}`, seen, now);
  };
  return [seen, requireSamePolicy];
}

/** Without a `policy`, it makes a new one, whose name none of the `others` may have. */
export function SetPolicy({ policy: latest, others = [] }) {
  const [policy, requireSamePolicy] = useSeenPolicy(latest);
  const replace = Boolean(policy);
  const [form, bind] = useForm(policy ?? NEW_POLICY);
  const { virtualHost, pattern, definition, applyTo } = form;
  const name = policy?.name ?? form.name.trim();
  const priority = Number(form.priority);
  const problem =
    (!name && "Enter a name.") ||
    (!virtualHost && "Enter a virtual host.") ||
    (others.some((one) => one.name === name && one.virtualHost === virtualHost) &&
      `The policy ${visible(name)} exists. Enter another name, or choose “Change” in its row.`) ||
    (!pattern && "Enter a pattern. To match every name, enter .*") ||
    (!definition.trim() && "Enter a definition.");
  const run = async () => {
    if (replace) await requireSamePolicy();
    const request = { policy: { virtualHost, name, pattern, definition, applyTo, priority }, replace };
    const { notes } = await call("QueueService/SetPolicy", request);
    return visible([`The policy ${name} is set.`, ...notes.map(sentence)].join(" "));
  };
  const mayDelete = MAY_DELETE.test(definition);
  const effect = html`
    ${replace ? "Replaces the policy, and applies" : "Applies"} at once to the ${APPLIES_TO[applyTo]} of the virtual
    host <${Name} text=${virtualHost} /> whose names match, unless a policy of a higher priority does.
    ${mayDelete && "With that, stored messages may be deleted for good."}
  `;
  const options = { "--apply-to": applyTo, "--priority": priority, "--vhost": virtualHost, "--replace": replace };
  return html`
    <${Change}
      title="Set a policy"
      verb="Save"
      destroys=${mayDelete && name ? name : undefined}
      command=${command(useSession(), "queue policy set", [name, pattern, definition], options)}
      ...${{ effect, problem, run }}
    >
      <div class="fields">
        <${Field} label="Name" disabled=${Boolean(policy)} ...${bind("name")} />
        <${Field} label="Virtual host" disabled=${Boolean(policy)} ...${bind("virtualHost")} />
      </div>
      <${Field} label="Pattern" hint="a regular expression" placeholder="such as ^orders" ...${bind("pattern")} />
      <div class="fields">
        <${Field} label="Applies to" choices=${Object.entries(APPLIES_TO)} ...${bind("applyTo")} />
        <${Field} label="Priority" type="number" ...${bind("priority")} />
      </div>
      <${Field} label="Definition" hint="JSON" rows="3" placeholder='{"message-ttl": 60000}' ...${bind("definition")} />
    <//>
  `;
}

export function DeletePolicy({ policy }) {
  const [{ virtualHost, name }, requireSamePolicy] = useSeenPolicy(policy);
  const run = async () => {
    await requireSamePolicy();
    await call("QueueService/DeletePolicy", { virtualHost, name });
    return `The policy ${visible(name)} is deleted.`;
  };
  const effect = html`Deletes the policy <${Name} text=${name} />. Its queues and exchanges get the next policy that
    matches them, if there is one.`;
  const same = command(useSession(), "queue policy delete", [name], { "--vhost": virtualHost });
  return html`<${Change} title="Delete the policy" verb="Delete" command=${same} ...${{ effect, run }} />`;
}
