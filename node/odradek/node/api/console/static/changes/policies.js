// Sets and deletes AMQP's policies. `policy` is an AmqpPolicy of the API.

import { call } from "../lib/api.js";
import { command } from "../lib/command.js";
import { sentence, visible } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Field, useForm } from "../ui/change.js";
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

/** Without a `policy`, it makes a new one. */
export function SetPolicy({ policy }) {
  const [form, bind] = useForm(policy ?? NEW_POLICY);
  const { virtualHost, pattern, definition, applyTo } = form;
  const name = policy?.name ?? form.name.trim();
  const priority = Number(form.priority);
  const problem =
    (!name && "Enter a name.") ||
    (!virtualHost && "Enter a virtual host.") ||
    (!definition.trim() && "Enter a definition.");
  const run = async () => {
    const request = { policy: { virtualHost, name, pattern, definition, applyTo, priority } };
    const { notes } = await call("QueueService/SetPolicy", request);
    return visible([`The policy ${name} is set.`, ...notes.map(sentence)].join(" "));
  };
  const mayDelete = MAY_DELETE.test(definition);
  const effect = html`
    Applies at once to the ${APPLIES_TO[applyTo]} of the virtual host <${Name} text=${virtualHost} /> whose names match,
    unless a policy of a higher priority does. ${mayDelete && "With that, stored messages may be deleted for good."}
  `;
  const options = { "--apply-to": applyTo, "--priority": priority, "--vhost": virtualHost };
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
      <${Field} label="Pattern" hint="a regular expression" placeholder="^orders" ...${bind("pattern")} />
      <div class="fields">
        <${Field} label="Applies to" choices=${Object.entries(APPLIES_TO)} ...${bind("applyTo")} />
        <${Field} label="Priority" type="number" ...${bind("priority")} />
      </div>
      <${Field} label="Definition" hint="JSON" rows="3" placeholder='{"message-ttl": 60000}' ...${bind("definition")} />
    <//>
  `;
}

export function DeletePolicy({ policy: { virtualHost, name } }) {
  const run = async () => {
    await call("QueueService/DeletePolicy", { virtualHost, name });
    return `The policy ${visible(name)} is deleted.`;
  };
  const effect = html`Deletes the policy <${Name} text=${name} />. Its queues and exchanges get the next policy that
    matches them, if there is one.`;
  const same = command(useSession(), "queue policy delete", [name], { "--vhost": virtualHost });
  return html`<${Change} title="Delete the policy" verb="Delete" command=${same} ...${{ effect, run }} />`;
}
