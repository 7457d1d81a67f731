// Whether the cluster is well, as a part of the Overview.

import { post } from "../lib/api.js";
import { forCluster } from "../lib/command.js";
import { count, plural, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Icon } from "../ui/icons.js";
import { Command, Failure, Name } from "../ui/parts.js";

/** So few that the plots and the nodes stay in sight. The most severe come first. */
const FINDINGS_AT_FIRST = 3;

/** The findings of `odradek doctor`, and a verdict. */
export function Health({ cluster, nodes }) {
  const { data, error } = useLoad((options) => post("console/findings", {}, options), []);
  const [showsAll, setShowsAll] = useState(false);
  const findings = data?.findings ?? [];
  // Without a quorum nobody fences a broker, so it also has to answer.
  const alive = nodes.filter((node) => node.alive && node.reachable !== false).length;
  const [tone, verdict] = verdictOf(cluster, alive, data?.findings, error);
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
          ${findings.slice(0, showsAll ? Infinity : FINDINGS_AT_FIRST).map((one) => html`<${Finding} ...${one} />`)}
        </ul>`
      }
      ${
        findings.length > FINDINGS_AT_FIRST &&
        html`<div class="table-end">
          <button class="quiet" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
            ${showsAll ? "Show fewer" : `Show all ${findings.length} findings`}
          </button>
        </div>`
      }
    </section>
  `;
}

function verdictOf(cluster, alive, findings, error) {
  if (error?.code === "unreachable") return ["note", "The state of the cluster is not known"];
  // The cluster's own numbers count too, because the findings may be some seconds older.
  const has = (severity) => findings?.some((one) => one.severity === severity);
  const failing = cluster.leaderlessPartitionCount + cluster.underMinInSyncPartitionCount;
  if (has("critical") || failing > 0 || cluster.controllerId < 0)
    return ["critical", "A part of the cluster does not work"];
  if (has("warning") || alive < cluster.nodes.length) return ["warning", "The cluster works, but needs attention"];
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
      <span class="muted minor subject" title=${subject}><${Name} text=${subject} /></span>
    </li>
  `;
}
