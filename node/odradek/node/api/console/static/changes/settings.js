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
  const value = withoutUnit(config.name, form.value.trim());
  const change = form.isReset ? { operation: "CONFIG_OPERATION_DELETE" } : { value };
  const run = async () => {
    await call("ConfigService/UpdateConfigs", { resource, changes: [{ name: config.name, ...change }] });
    return `${visible(config.name)} is ${form.isReset ? "reset" : "changed"}.`;
  };
  const deletes = mayDelete(config, form.isReset ? undefined : value);
  const code = (text) => (text ? html`<code>${visible(text)}</code>` : "no value");
  const effect = html`
    The ${type} <${Name} text=${resource.name} /> gets ${form.isReset ? "the default" : code(value)} instead of
    ${code(config.value)}. ${deletes && "With that, records may be deleted for good."}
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

const UNITS = {
  ms: { ms: 1, s: 1000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 },
  bytes: { b: 1, kb: 1e3, mb: 1e6, gb: 1e9, tb: 1e12, kib: 2 ** 10, mib: 2 ** 20, gib: 2 ** 30, tib: 2 ** 40 },
};

/** Turns a value such as 7d or 2GiB into the number that the setting takes. Any other value stays as it is. */
export function withoutUnit(name, value) {
  const [, number, unit = ""] = /^(\d+(?:\.\d+)?) ?([a-z]{1,3})$/i.exec(value) ?? [];
  const exact = Math.round(number * UNITS[name.split(".").at(-1)]?.[unit.toLowerCase()]);
  return Number.isSafeInteger(exact) ? String(exact) : value;
}

/** Whether a new value may make the nodes delete records. It is undefined for the default, which is not known here. */
function mayDelete({ name, value: old }, value) {
  if (value === old) return false;
  if (/^(log\.)?cleanup\.policy$/.test(name)) return true;
  if (name === "unclean.leader.election.enable") return !/^false$/i.test(value ?? "");
  const limit = (text) => (Number(text) < 0 ? Infinity : Number(text ?? NaN));
  return (
    /^(log\.)?retention\.|(delete\.retention|compaction\.lag)\.ms$/.test(name) &&
    limit(value) !== Infinity &&
    !(limit(value) >= limit(old))
  );
}
