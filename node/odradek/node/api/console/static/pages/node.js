// One node: its listeners, its log directories and its settings.

import { call } from "../lib/api.js";
import { hostAndPort, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { Loaded, Name, Page, Section } from "../ui/parts.js";
import { Settings } from "../ui/settings.js";
import { Table } from "../ui/table.js";
import { Disks, protocolOf } from "./nodes.js";

export function Node({ name }) {
  const state = useLoad((options) => call("ClusterService/GetCluster", {}, options), []);
  const broker = state.data?.nodes.find((node) => String(node.nodeId) === name);
  const listeners = [
    { title: "Name", show: (one) => html`<${Name} text=${one.name} />` },
    { title: "Protocol", show: protocolOf },
    {
      title: "Advertised address",
      show: (listener) => html`<span class="mono"><${Name} text=${hostAndPort(listener)} /></span>`,
    },
  ];
  const content = () => html`
    ${
      broker &&
      html`<${Section} title="Listeners">
          <${Table} label="Listeners" columns=${listeners} rows=${broker.listeners}
        /><//>
        <${Section} title="Log directories"><${LogDirs} nodeId=${broker.nodeId} /><//>`
    }
    <${Section} title="Settings"><${Settings} type="node" name=${name} /><//>
  `;
  return html`
    <${Page}
      title="Node ${name}"
      parent="Overview"
      about=${broker?.rack && html`In the rack <${Name} text=${broker.rack} />`}
    >
      <${Loaded} state=${state}>${content}<//>
    <//>
  `;
}

function LogDirs({ nodeId }) {
  const state = useLoad((options) => call("ClusterService/ListLogDirs", { nodeId }, options), [nodeId], 15_000);
  const columns = [
    { title: "Path", show: (one) => html`<span class="mono"><${Name} text=${one.path} /></span>` },
    { title: "Replicas", isNumber: true, show: (one) => one.partitions.length },
    { title: "Size", isNumber: true, show: (one) => size(sum(one.partitions.map((replica) => replica.sizeBytes))) },
    { title: "Disk", show: (one) => html`<${Disks} logDirs=${[one]} /> ${one.error?.message}` },
  ];
  return html`<${Loaded} state=${state}>
    ${({ logDirs }) => html`<${Table} label="Log directories" columns=${columns} rows=${logDirs} />`}
  <//>`;
}
