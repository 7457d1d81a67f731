// The settings of a topic, a group or a node. Those that differ from the defaults come first.

import { ChangeSetting } from "../changes/settings.js";
import { list } from "../lib/api.js";
import { duration, size, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { ChangeButton } from "./change.js";
import { Badge, Loaded, Name } from "./parts.js";
import { Table } from "./table.js";

const DEFAULT = "CONFIG_SOURCE_DEFAULT";
const SOURCES = {
  CONFIG_SOURCE_CLUSTER: "set for all nodes",
  CONFIG_SOURCE_STATIC: "set at the start",
  [DEFAULT]: "default",
};

/** `type` is "topic", "group" or "node". */
export function Settings({ type, name }) {
  const resource = { type: `CONFIG_RESOURCE_TYPE_${type.toUpperCase()}`, name };
  const isOwn = (config) => config.source === `CONFIG_SOURCE_${type.toUpperCase()}`;
  const rank = (config) => (isOwn(config) ? 0 : config.source === DEFAULT ? 2 : 1);
  const load = async ({ signal }) =>
    (await list("ConfigService/ListConfigs", "configs", { resource }, { signal })).sort((a, b) => rank(a) - rank(b));
  const source = (config) => SOURCES[config.source] ?? `set for this ${type}`;
  const columns = [
    {
      title: "Setting",
      isId: true,
      value: (one) => one.name,
      show: (one) => html`<span class="mono" title=${one.documentation}>${withBreaks(one.name)}</span>`,
    },
    { title: "Value", value: (one) => one.value ?? "", show: (config) => html`<${SettingValue} config=${config} />` },
    {
      title: "Source",
      isMinor: true,
      value: source,
      show: (one) =>
        rank(one) === 2
          ? html`<span class="muted">default</span>`
          : html`<${Badge} tone=${isOwn(one) ? "note" : ""}>${source(one)}<//>`,
    },
    {
      isNumber: true,
      show: (config) =>
        !config.readOnly &&
        !config.sensitive &&
        html`<${ChangeButton}
          label="Change"
          name="Change ${config.name}"
          kind="quiet"
          dialog=${ChangeSetting}
          ...${{ type, resource, config }}
          isOwn=${isOwn(config)}
        />`,
    },
  ];
  return html`<${Loaded} state=${useLoad(load, [type, name], 15_000)}>
    ${(rows) => html`<${Table} label="Settings" columns=${columns} rows=${rows} />`}
  <//>`;
}

/** Lets a narrow screen break a name after its dots. */
const withBreaks = (name) =>
  visible(name)
    .split(/(?<=\.)/)
    .map((part) => html`${part}<wbr />`);

function SettingValue({ config: { name, value, sensitive } }) {
  if (!value) return html`<span class="muted absent">${sensitive ? "hidden" : value === "" ? "empty" : "none"}</span>`;
  const format = /\.ms$/.test(name) ? duration : /\.bytes$/.test(name) && size;
  const hint = format && value >= 1000 && value < 2 ** 53 && format(value);
  return html`<span class="mono"><${Name} text=${value} /></span>
    ${hint && html`<span class="muted unbroken">(${hint})</span>`}`;
}
