// The nodes and the quorum, as parts of the Overview.

import { call, callEach } from "../lib/api.js";
import { count, duration, hostAndPort, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Badge, Loaded, Name, Notice, Section } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const NodeLink = ({ nodeId }) => html`<${Name} text="Node ${nodeId}" to=${["nodes", nodeId]} />`;

async function loadStatuses({ signal, show }) {
  const { nodes } = await call("ClusterService/ListNodes", {}, { signal });
  show(nodes);
  const ask = async ({ nodeId, isBroker, reachable }) =>
    isBroker && reachable
      ? (await call("ClusterService/ListLogDirs", { nodeId, omitPartitions: true }, { signal })).logDirs
      : undefined;
  return (await callEach(nodes, ask)).map((logDirs, at) => ({ ...nodes[at], logDirs }));
}

/** Returns all nodes, each with the fields of its ClusterNode and of its NodeStatus, and its `logDirs`. */
export function useNodes(cluster) {
  const statuses = useLoad(loadStatuses, [], 3000).data ?? [];
  const byId = Map.groupBy([...statuses, ...cluster.nodes], (one) => one.nodeId);
  return [...byId.values()].map((parts) => Object.assign({}, ...parts)).sort((a, b) => a.nodeId - b.nodeId);
}

export function Nodes({ cluster, nodes, findings }) {
  const { isGone } = useSession();
  const disks = ({ nodeId, logDirs }) => {
    const found = (check) => findings.find((one) => one.check === check && one.subject.startsWith(`node ${nodeId} `));
    const slow = found("slow-disk") && html`<${Badge} tone="warning">slow<//>`;
    return logDirs && html`<${Disks} logDirs=${logDirs} tone=${found("disk")?.severity} />${slow}`;
  };
  const roles = (node) =>
    [(node.isBroker || node.listeners) && "broker", node.isController && "controller"].filter(Boolean).join(", ");
  const columns = [
    { title: "Node", value: (node) => node.nodeId, show: NodeLink },
    { title: "State", show: (node) => (isGone ? undefined : html`<${State} node=${node} />`) },
    {
      title: "Roles",
      value: roles,
      show: (node) =>
        html`${roles(node)} ${node.nodeId === cluster.controllerId && html`<${Badge} tone="note">active<//>`}`,
    },
    { title: "Addresses", isMinor: true, show: Addresses },
    {
      title: "Leaders",
      isNumber: true,
      isMinor: true,
      value: (node) => node.leaderCount,
      show: (node) => count(node.leaderCount),
    },
    {
      title: "Replicas",
      isNumber: true,
      isMinor: true,
      value: (node) => node.replicaCount,
      show: (node) => count(node.replicaCount),
    },
    { title: "Disks", show: disks },
    { title: "Version", isMinor: true, show: (node) => node.version || undefined },
  ];
  return html`<${Section} title="Nodes"><${Table} label="Nodes" columns=${columns} rows=${nodes} /><//>`;
}

export const protocolOf = (listener) => (listener.name === "GRPC" ? "gRPC" : "Kafka");

function Addresses({ listeners = [], controllerAddress }) {
  const { Kafka: kafka = [], gRPC = [] } = Object.groupBy(listeners, protocolOf);
  const label = (one) => (kafka.length > 1 && kafka.includes(one) ? `Kafka (${one.name})` : protocolOf(one));
  const rows = [...kafka, ...gRPC].map((one) => [label(one), hostAndPort(one)]);
  if (!rows.length && controllerAddress) rows.push(["Controller", controllerAddress]);
  const row = ([label, address]) => html`<dt class="muted">${label}</dt>
    <dd class="mono"><${Name} text=${address} /></dd>`;
  return html`<dl class="addresses">${rows.map(row)}</dl>`;
}

function State({ node: { alive, reachable, cordoned, condition } }) {
  if (condition?.isSetAside) return html`<${Badge} tone="warning">set aside<//>`;
  if (condition?.whyOutOfService) return html`<${Badge} tone="warning">out of service<//>`;
  if (condition?.isStarting) return html`<${Badge} tone="warning">starting<//>`;
  if (condition && !reachable) return html`<${Badge} tone="warning">cut off<//>`;
  if (alive === false && reachable) return html`<${Badge} tone="warning">fenced<//>`;
  if (alive === false || reachable === false) return html`<${Badge} tone="critical">down<//>`;
  return html`<${Badge} tone="good">up<//>${cordoned && html`<${Badge}>cordoned<//>`}`;
}

export function Disks({ logDirs, tone }) {
  const online = logDirs.filter((one) => !one.error);
  // The fullest one, because directories may share a disk, and the first full one stops writes.
  const [fullest] = online
    .filter((one) => one.totalBytes > 0)
    .sort((a, b) => a.usableBytes / a.totalBytes - b.usableBytes / b.totalBytes);
  const free = fullest && fullest.usableBytes / fullest.totalBytes;
  return html`
    ${
      fullest &&
      html`<span class="disk">
        <progress class=${tone} value=${1 - free} aria-label="Disk in use" />${size(fullest.usableBytes)} free
      </span>`
    }
    ${online.length < logDirs.length && html`<${Badge} tone="critical">${logDirs.length - online.length} offline<//>`}
  `;
}

export function Quorum() {
  const state = useLoad((options) => call("ClusterService/GetQuorum", { askVoters: true }, options), []);
  const quorum = state.data;
  const role = ({ nodeId, current }) => {
    if (quorum.unreachableVoters.includes(nodeId)) return html`<${Badge} tone="critical">does not answer<//>`;
    if (quorum.leaderId < 0) return html`<${Badge} tone="warning">waits for a majority<//>`;
    if (nodeId === quorum.leaderId) return html`<${Badge} tone="note">leader<//>`;
    return current ? html`<${Badge}>follower<//>` : html`<${Badge} tone="warning">catching up<//>`;
  };
  const shards = ({ nodeId }) => sum(quorum.shards.map((one) => one.leaderId === nodeId));
  const columns = [
    { title: "Voter", value: (voter) => voter.nodeId, show: NodeLink },
    { title: "Role", show: role },
    {
      title: "Log end",
      isNumber: true,
      show: (voter) => (voter.lastHeardMs < 0 ? undefined : count(voter.logEndIndex)),
    },
    {
      title: "Last heard",
      isNumber: true,
      isMinor: true,
      show: (voter) => (voter.lastHeardMs > 0 ? `${duration(voter.lastHeardMs)} ago` : undefined),
    },
    ...(quorum?.shards.length
      ? [{ title: "Coordinator shards led", isNumber: true, isMinor: true, show: shards }]
      : []),
  ];
  const content = () => html`
    ${
      quorum.leaderId < 0 &&
      html`<${Notice} tone="critical">The quorum has no leader. More than half of these voters have to run.<//>`
    }
    <${Table} label="Voters" columns=${columns} rows=${quorum.voters} />
  `;
  const about =
    quorum?.leaderId >= 0 && `Term ${count(quorum.term)}, committed up to index ${count(quorum.commitIndex)}`;
  return html`<${Section} title="Quorum" about=${about}><${Loaded} state=${state}>${content}<//><//>`;
}
