// The first page: whether the cluster is well, its traffic, its nodes and its quorum.

import { call, post } from "../lib/api.js";
import { forCluster } from "../lib/command.js";
import { count, duration, plural, roughly, size, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useMemo, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Icon } from "../ui/icons.js";
import { Command, Empty, Failure, Loaded, Name, Page } from "../ui/parts.js";
import { Plot } from "../ui/plot.js";
import { Nodes, Quorum } from "./nodes.js";
import { CreateTopicButton } from "./topics.js";

const HOUR_MS = 3_600_000;
const FINDINGS_AT_FIRST = 6;

export function Overview() {
  const { mayDescribeCluster } = useSession();
  const state = useLoad((options) => call("ClusterService/GetCluster", {}, options), [], 2000);
  const cluster = state.data;
  const about = cluster && html`Cluster <span class="mono"><${Name} text=${cluster.clusterId} /></span>`;
  const content = () => html`
    <${Health} cluster=${cluster} />
    ${
      cluster.topicCount === 0 &&
      html`<${Empty} title="This cluster has no topics yet">
        Create one and publish a message, or point a Kafka client at ${kafkaAddress(cluster)}.
        <br />
        <${CreateTopicButton} />
      <//>`
    }
    <${Traffic} />
    <${Nodes} cluster=${cluster} />
    <${Quorum} />
  `;
  return html`
    <${Page} title="Overview" about=${mayDescribeCluster && about}>
      ${
        mayDescribeCluster
          ? html`<${Loaded} state=${state}>${content}<//>`
          : html`<${Empty} title="You may not describe this cluster">
              Its health, traffic and nodes need the permission Describe on the cluster. The other pages show the topics
              and groups that you may see.
            <//>`
      }
    <//>
  `;
}

function kafkaAddress({ nodes }) {
  const listener = nodes.flatMap((node) => node.listeners).find((one) => one.name !== "GRPC");
  return listener ? html`<code>${visible(listener.host)}:${listener.port}</code>` : "a broker";
}

/** The findings of `odradek doctor`, and a verdict. */
function Health({ cluster }) {
  const { data, error } = useLoad((options) => post("console/findings", {}, options), []);
  const [most, setMost] = useState(FINDINGS_AT_FIRST);
  const findings = data?.findings ?? [];
  const alive = cluster.nodes.filter((node) => node.alive).length;
  const [tone, verdict] = verdictOf(cluster, data?.findings, error);
  const facts = [
    `${alive} of ${plural(cluster.nodes.length, "broker")} up`,
    html`<${Name} text=${plural(cluster.topicCount, "topic")} to=${["topics"]} />`,
    plural(cluster.partitionCount, "partition"),
    cluster.underReplicatedPartitionCount > 0 && `${count(cluster.underReplicatedPartitionCount)} under-replicated`,
    cluster.leaderlessPartitionCount > 0 && `${count(cluster.leaderlessPartitionCount)} without a leader`,
  ];
  return html`
    <section class="card health">
      <header class=${tone}>
        <${Icon} name=${tone} />
        <h2>${verdict}</h2>
        <p class="muted push">${facts.filter(Boolean).map((fact, at) => [at > 0 && " · ", fact])}</p>
      </header>
      ${error && error.code !== "unreachable" && html`<${Failure} error=${error} tone="warning" />`}
      ${
        findings.length > 0 &&
        html`<ul aria-label="Findings">
          ${findings.slice(0, most).map((one) => html`<${Finding} ...${one} />`)}
        </ul>`
      }
      ${
        findings.length > most &&
        html`<div class="table-end">
          <button onClick=${() => setMost(10 * most)}>Show more of ${plural(findings.length, "finding")}</button>
        </div>`
      }
    </section>
  `;
}

function verdictOf(cluster, findings, error) {
  if (error?.code === "unreachable") return ["note", "The state of the cluster is not known"];
  // The cluster's own numbers count too, because the findings may be some seconds older.
  const has = (severity) => findings?.some((one) => one.severity === severity);
  const failing = cluster.leaderlessPartitionCount + cluster.underMinInSyncPartitionCount;
  if (has("critical") || failing > 0 || cluster.controllerId < 0)
    return ["critical", "A part of the cluster does not work"];
  if (has("warning") || cluster.nodes.some((node) => !node.alive))
    return ["warning", "The cluster works, but needs attention"];
  if (error || findings?.some((one) => one.check === "unknown")) return ["note", "Not everything could be checked"];
  return findings ? ["good", "The cluster is well"] : ["note", "Checking the cluster…"];
}

function Finding({ severity, subject, problem, advice }) {
  const session = useSession();
  // The doctor writes commands in backquotes.
  const part = (text, at) =>
    at % 2 === 0
      ? text
      : text.startsWith("odradek ")
        ? html`<${Command} text=${forCluster(session, text)} />`
        : html`<code>${text}</code>`;
  return html`
    <li class=${severity}>
      <${Icon} name=${severity} />
      <div>
        <p><span class="unseen">${severity}: </span><${Name} text=${problem} /></p>
        <p class="muted">${visible(advice).split("`").map(part)}</p>
      </div>
      <span class="muted minor subject"><${Name} text=${subject} /></span>
    </li>
  `;
}

async function loadHistory({ signal, previous }) {
  const known = previous?.samples ?? [];
  const { samples, intervalMs } = await call(
    "ClusterService/GetHistory",
    { afterMs: known.at(-1)?.timeMs },
    { signal },
  );
  const all = [...known, ...samples];
  return { samples: all.filter((one) => one.timeMs > all.at(-1).timeMs - HOUR_MS), intervalMs };
}

function Traffic() {
  const state = useLoad(loadHistory, [], 2500);
  // A sample without values between two that are far apart, so that no line is drawn across the time in between.
  const samples = useMemo(
    () =>
      (state.data?.samples ?? []).flatMap((one, at, all) =>
        at && one.timeMs - all[at - 1].timeMs > 4 * state.data.intervalMs ? [{ timeMs: one.timeMs - 1 }, one] : [one],
      ),
    [state.data],
  );
  const times = useMemo(() => samples.map((one) => one.timeMs / 1000), [samples]);
  const series = (label, field) => ({
    label,
    values: samples.map((one) => (one[field] === undefined ? null : Number(one[field]))),
  });
  const rate = (bytes) => (bytes === null || bytes === undefined ? size(bytes) : `${size(bytes)}/s`);
  const records = samples.length > 0 && `${roughly(samples.at(-1).recordsInRate)} records/s`;
  const plots = () => html`
    <section class="plots">
      <h2 class="unseen">The last hour</h2>
      <${Plot}
        title="Throughput"
        note=${records}
        times=${times}
        format=${rate}
        isBytes
        series=${[series("in", "bytesInRate"), series("out", "bytesOutRate")]}
      />
      <${Plot}
        title="Produce latency"
        times=${times}
        format=${duration}
        series=${[series("median", "produceP50Ms"), series("p99", "produceP99Ms")]}
      />
      <${Plot}
        title="Consumer lag"
        note="all groups"
        times=${times}
        format=${roughly}
        series=${[series("records", "lagRecords")]}
      />
    </section>
  `;
  return html`<${Loaded} state=${state}>${plots}<//>`;
}
