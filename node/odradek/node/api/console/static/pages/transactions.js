// The transactions that are open, or whose markers are being written.

import { call, callEach, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { duration, partitionList, time, visible, words } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, ChangeButton } from "../ui/change.js";
import { Badge, Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const ONGOING = "TRANSACTION_STATE_ONGOING";
const OPEN_STATES = [ONGOING, "TRANSACTION_STATE_PREPARE_COMMIT", "TRANSACTION_STATE_PREPARE_ABORT"];

async function load({ signal }) {
  const open = await list("TransactionService/ListTransactions", "transactions", { states: OPEN_STATES }, { signal });
  // The node's clock, because the browser's may differ.
  const { timeMs } = await call("ClusterService/GetCluster", {}, { signal });
  for (const one of open) one.ageMs = one.startTimeMs < 0 ? undefined : Math.max(0, timeMs - one.startTimeMs);
  return open;
}

const details = (rows, { signal }) =>
  callEach(
    rows,
    async ({ transactionalId }) =>
      (await call("TransactionService/GetTransaction", { transactionalId }, { signal })).transaction,
  );

const stateOf = (one) => words(one.state, "TRANSACTION_STATE_");
const COLUMNS = [
  {
    title: "Transactional id",
    isId: true,
    value: (one) => one.transactionalId,
    show: (one) => html`<${Name} text=${one.transactionalId} />`,
  },
  { title: "State", isMinor: true, value: stateOf, show: (one) => html`<${Badge} tone="note">${stateOf(one)}<//>` },
  {
    title: "Partitions",
    show: (_, detail) =>
      detail &&
      [partitionList(detail.partitions), detail.hasOffsets && "offsets of a group"].filter(Boolean).join("; "),
  },
  { title: "Producer id", isNumber: true, isMinor: true, value: (one) => one.producerId },
  { title: "Open for", isNumber: true, value: (one) => one.ageMs, show: (one) => duration(one.ageMs) },
  {
    title: "Timeout",
    isNumber: true,
    isMinor: true,
    value: (one) => one.timeoutMs,
    show: (one) => duration(one.timeoutMs),
  },
  {
    isNumber: true,
    show: (one) =>
      one.state === ONGOING && html`<${ChangeButton} label="Abort" kind="quiet" dialog=${Abort} transaction=${one} />`,
  },
];

export function Transactions() {
  const empty = html`<${Empty} title="No open transactions">
    One is listed from its first record until its end, for users who may describe its id.
  <//>`;
  return html`
    <${Page}
      title="Transactions"
      about="Consumers of committed records wait for the oldest open transaction of a partition."
    >
      <${Loaded} state=${useLoad(load, [], 2000)}>
        ${(rows) => html`<${Table} label="Open transactions" columns=${COLUMNS} ...${{ rows, details, empty }} />`}
      <//>
    <//>
  `;
}

function Abort({ transaction: { transactionalId: id, startTimeMs: latestStartMs } }) {
  // The row goes on to show the producer's next transaction.
  const [startTimeMs] = useState(latestStartMs);
  const problem = latestStartMs !== startTimeMs && "That transaction has ended, and its producer has begun another.";
  const run = async () => {
    await call("TransactionService/TerminateTransaction", { transactionalId: id, startTimeMs });
    return `The transaction of ${visible(id)} is aborted.`;
  };
  const effect = html`Aborts the transaction of <${Name} text=${id} /> that began at ${time(startTimeMs)}, so its
    records are never committed. Its producer is fenced, and has to start again.`;
  const same = command(useSession(), "transaction abort", [id], {
    "--started": new Date(Number(startTimeMs)).toISOString(),
  });
  return html`<${Change}
    title="Abort the transaction"
    verb="Abort"
    destroys=${id}
    command=${same}
    ...${{ effect, problem, run }}
  />`;
}
