// Changes one setting of a topic, a group or a node, or resets it to its default.

import { call, post } from "../lib/api.js";
import { command } from "../lib/command.js";
import { sentence, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, requireUnchanged, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";

export function ChangeSetting({ type, resource, config: latest, isOwn }) {
  const [config] = useState(latest);
  const [form, bind] = useForm({ value: config.value ?? "", isReset: false });
  const typed = form.value.trim();
  const changesTo = (value) => [
    { name: config.name, ...(form.isReset ? { operation: "CONFIG_OPERATION_DELETE" } : { value }) },
  ];
  const { values, warnings, mayDelete, problem, isChecking } = useTypedSettings(changesTo(typed), resource);
  const value = values[config.name] ?? typed;
  const run = async () => {
    const { configs } = await call("ConfigService/ListConfigs", { resource, names: [config.name] });
    requireUnchanged(`The setting ${config.name}`, config.value, configs[0]?.value);
    await call("ConfigService/UpdateConfigs", { resource, changes: changesTo(value) });
    return `${visible(config.name)} is ${form.isReset ? "reset" : "changed"}.`;
  };
  const code = (text) => (text ? html`<code>${visible(text)}</code>` : "no value");
  const effect = html`
    The ${type} <${Name} text=${resource.name} /> gets ${form.isReset ? "the default" : code(value)} instead of
    ${code(config.value)}. ${mayDelete && "With that, records may be deleted for good."}
  `;
  const target = `${type}:${resource.name}`;
  const words = form.isReset
    ? ["config delete", [target, config.name]]
    : ["config set", [target, `${config.name}=${typed}`]];
  return html`
    <${Change}
      title="Change a setting"
      verb="Save"
      problem=${problem || (!form.isReset && value === config.value && "Enter a new value.")}
      destroys=${mayDelete ? resource.name : undefined}
      command=${command(useSession(), ...words)}
      ...${{ effect, warnings, isChecking, run }}
    >
      <${Field} label=${html`<${Name} text=${config.name} />`} disabled=${form.isReset} ...${bind("value")} />
      ${config.documentation && html`<p class="muted">${config.documentation}</p>`}
      ${isOwn && html`<${Check} label="Use the default" ...${bind("isReset")} />`}
    <//>
  `;
}

/**
 * Has the node read settings as they were typed, by the rules of the command. A new topic has no `resource`.
 * While `isChecking`, the answer is that for the text before, so that the dialog does not flicker at each key.
 */
export function useTypedSettings(changes, resource) {
  const load = (options) => (changes.length ? post("console/settings", { changes, resource }, options) : {});
  const { data, error, outdated } = useLoad(load, [changes, resource]);
  const { values = {}, warnings, mayDelete, problem = error?.message } = data ?? outdated ?? {};
  return { values, warnings, mayDelete, problem: problem && visible(sentence(problem)), isChecking: !data };
}
