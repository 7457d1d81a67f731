// Changes one setting of a topic, a group or a node, or resets it to its default.

import { call } from "../lib/api.js";
import { command } from "../lib/command.js";
import { visible } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";

export function ChangeSetting({ type, resource, config, isOwn }) {
  const [form, bind] = useForm({ value: config.value ?? "", isReset: false });
  const value = form.value.trim();
  const change = form.isReset ? { operation: "CONFIG_OPERATION_DELETE" } : { value };
  const run = async () => {
    await call("ConfigService/UpdateConfigs", { resource, changes: [{ name: config.name, ...change }] });
    return `${visible(config.name)} is ${form.isReset ? "reset" : "changed"}.`;
  };
  const deletes = mayDelete(config, form.isReset ? undefined : value);
  const code = (text) => (text ? html`<code>${visible(text)}</code>` : "no value");
  const effect = html`
    The ${type} <${Name} text=${resource.name} /> gets ${form.isReset ? "the default" : code(value)} instead of
    ${code(config.value)}. ${deletes && "Records that the new value does not keep are deleted for good."}
  `;
  const target = `${type}:${resource.name}`;
  const words = form.isReset
    ? ["config delete", [target, config.name]]
    : ["config set", [target, `${config.name}=${value}`]];
  return html`
    <${Change}
      title="Change a setting"
      verb="Save"
      problem=${!form.isReset && value === config.value && "Enter a new value."}
      destroys=${deletes ? resource.name : undefined}
      command=${command(useSession(), ...words)}
      ...${{ effect, run }}
    >
      <${Field} label=${html`<${Name} text=${config.name} />`} disabled=${form.isReset} ...${bind("value")} />
      ${config.documentation && html`<p class="muted">${config.documentation}</p>`}
      ${isOwn && html`<${Check} label="Use the default" ...${bind("isReset")} />`}
    <//>
  `;
}

/** Whether a new value may make the nodes delete records. It is undefined for the default, which is not known here. */
function mayDelete({ name, value: old }, value) {
  if (value === old) return false;
  if (/^(log\.)?cleanup\.policy$/.test(name)) return true;
  const limit = (text) => (Number(text) < 0 ? Infinity : Number(text ?? NaN));
  return /^(log\.)?retention\./.test(name) && limit(value) !== Infinity && !(limit(value) >= limit(old));
}
