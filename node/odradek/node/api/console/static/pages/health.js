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
const UNKNOWN = { tone: "note", text: "The state of the cluster is not known" };
const CHECKING = { tone: "note", text: "Checking the cluster…" };

/** A controller without a quorum fences no broker, so a live broker also has to answer. */
const answers = ({ reachable, condition }) => (condition ? !condition.whyOutOfService : reachable !== false);
const countUp = (nodes) => nodes.filter((node) => node.alive && answers(node)).length;

/** Loads the `findings` of `odradek doctor` and the node's `verdict`, and at once again when something fails. */
export function useFindings(cluster, nodes) {
  const failing = cluster.leaderlessPartitionCount + cluster.underMinInSyncPartitionCount;
  const keys = [countUp(nodes), cluster.controllerId, failing > 0];
  const { data, outdated, error } = useLoad((options) => post("console/findings", {}, options), keys);
  return { findings: (data ?? outdated)?.findings ?? [], verdict: data?.verdict ?? CHECKING, error };
}

/** `checkup` is the result of `useFindings`. With `isStale`, `cluster` could not be loaded again. */
export function Health({ cluster, nodes, checkup, isStale }) {
  const [showsAll, setShowsAll] = useState(false);
  const { isGone } = useSession();
  const { error } = checkup;
  const isKnown = !isGone && !isStale && !error;
  const { verdict, findings } = isKnown ? checkup : { verdict: UNKNOWN, findings: [] };
  const facts = [
    `${countUp(nodes)} of ${plural(cluster.nodes.length, "broker")} up`,
    html`<${Name} text=${plural(cluster.topicCount, "topic")} to=${["topics"]} />`,
    plural(cluster.partitionCount, "partition"),
    cluster.underReplicatedPartitionCount > 0 && `${count(cluster.underReplicatedPartitionCount)} under-replicated`,
    cluster.leaderlessPartitionCount > 0 && `${count(cluster.leaderlessPartitionCount)} without a leader`,
  ];
  return html`
    <section class="card health">
      <header class=${verdict.tone}>
        <${Icon} name=${verdict.tone} />
        <h2>${verdict.text}</h2>
        <p class="muted push">${isKnown && facts.filter(Boolean).map((fact, at) => [at > 0 && " · ", fact])}</p>
      </header>
      ${error && !isGone && html`<${Failure} error=${error} tone="warning" />`}
      ${
        findings.length > 0 &&
        html`<ul aria-label="Findings">
          ${findings.slice(0, showsAll ? Infinity : FINDINGS_AT_FIRST).map((one) => html`<${Finding} ...${one} />`)}
        </ul>`
      }
      ${
        findings.length > FINDINGS_AT_FIRST &&
        html`<div class="table-end">
          <button type="button" class="quiet" aria-expanded=${showsAll} onClick=${() => setShowsAll(!showsAll)}>
            ${showsAll ? "Show fewer" : `Show all ${findings.length} findings`}
          </button>
        </div>`
      }
    </section>
  `;
}

function Finding({ severity, subject, links = [], rest = subject, problem, advice }) {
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
      <span class="muted subject" title=${subject}>
        ${links.map(([text, to], at) => [at > 0 && ", ", html`<${Name} text=${text} to=${to} />`])}
        <${Name} text=${rest} />
      </span>
    </li>
  `;
}
