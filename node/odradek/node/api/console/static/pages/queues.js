// The list of all queues, or of those of a topic.

import { CreateQueue } from "../changes/queues.js";
import { call, callEach, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { count, duration } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { link } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { ChangeButton } from "../ui/change.js";
import { DownloadDefinitions } from "../ui/definitions.js";
import { Badge, Empty, Loaded, Name, Page, Section } from "../ui/parts.js";
import { Table } from "../ui/table.js";
import { AwsEndpoint } from "./sns.js";

export const describe = async (queue, options) => (await call("QueueService/DescribeQueue", { queue }, options)).queue;
const details = (names, { signal }) => callEach(names, (name) => describe(name, { signal }));
/** Finding the queues of a topic describes all queues of the cluster. */
const FIND_EVERY_MS = 30_000;

export const isBlocked = (partition) => partition.blockingKey !== undefined;
/** The receivers of SQS are no workers, so a number of 0 would mislead. */
export const isPolled = ({ sqs, workers }) => Boolean(sqs) && workers.length === 0;
export const refusesPublishers = ({ partitions, amqp, overflow }) =>
  partitions.some((one) => one.full) && (!amqp || overflow.startsWith("reject-publish"));

function Badges({ queue }) {
  const { partitions, ordered, amqp, sqs } = queue;
  const badges = [
    partitions.some((one) => one.error) && ["numbers incomplete", "warning"],
    partitions.some((one) => one.full) && ["full", refusesPublishers(queue) ? "warning" : ""],
    partitions.some(isBlocked) && [sqs ? "blocked by a group" : "blocked by a key", "warning"],
    partitions.some((one) => one.stop) && ["stopped", "warning"],
    sqs && ["SQS"],
    ordered && [sqs ? "FIFO" : "ordered"],
    sqs?.deadLetterSources.length > 0 && ["dead-letter queue", queue.counts.ready > 0 ? "warning" : ""],
    sqs?.moveTask && ["moving"],
    amqp?.singleActiveConsumer && ["single active consumer"],
  ];
  return badges.filter(Boolean).map(([text, tone]) => html` <${Badge} tone=${tone}>${text}<//>`);
}

const number = (title, show, isMinor) => ({
  title,
  isMinor,
  isNumber: true,
  show: (_, queue) => queue && show(queue.counts, queue),
});
const COLUMNS = [
  {
    title: "Queue",
    value: (name) => name,
    show: (name, queue) => html`
      <${Name} text=${name} to=${["queues", name]} />
      ${queue && html`<${Badges} queue=${queue} />`}
    `,
  },
  number("Ready", (counts) => count(counts.ready)),
  number("In progress", (counts) => count(counts.inProgress)),
  number("Delayed", (counts) => count(counts.delayed), true),
  number("Backing off", (counts) => count(counts.backingOff), true),
  number("Dead", ({ dead }) => html`<span class=${dead > 0 ? "critical strong" : ""}>${count(dead)}</span>`),
  number("Oldest ready", (counts) => (counts.ready > 0 ? duration(counts.oldestReadyAgeMs) : undefined), true),
  number("Workers", (_, queue) => (isPolled(queue) ? undefined : count(queue.workers.length)), true),
];

export function Queues() {
  const state = useLoad((options) => list("QueueService/ListQueues", "queues", {}, options), []);
  const empty = html`<${Empty} title="No queues" command=${command(useSession(), "queue create", ["mails"])}>
    A queue gives each message to one worker, with retries, delays and dead letters. It is listed for users who may
    describe its group. <${AwsEndpoint} />
  <//>`;
  const actions = html`
    <a class="button" href=${link(["exchanges"])}>AMQP exchanges</a>
    <a class="button" href=${link(["policies"])}>AMQP policies</a>
    <a class="button" href=${link(["sns-topics"])}>SNS topics</a>
    <${DownloadDefinitions} />
    <${ChangeButton} label="Create queue" kind="primary" icon="plus" dialog=${CreateQueue} others=${state.data} />
  `;
  return html`
    <${Page} title="Queues" actions=${actions}>
      <${Loaded} state=${state}>
        ${(rows) =>
          html`<${Table}
            label="Queues"
            columns=${COLUMNS}
            isSearchable
            isPartial=${state.isPartial}
            ...${{ rows, details, empty }}
          />`}
      <//>
    <//>
  `;
}

export function QueuesOfTopic({ topic }) {
  const load = async ({ signal }) => {
    const listed = new Map();
    const onPage = (page) => page.details?.forEach((queue) => listed.set(queue.name, queue));
    const names = await list("QueueService/ListQueues", "queues", { includeDetails: true }, { signal, onPage });
    const listedOrAsked = (name) => Promise.resolve(listed.get(name) ?? describe(name, { signal }));
    const queues = await callEach(names, listedOrAsked);
    const found = names.filter((_, at) => queues[at]?.topics.some((one) => one.topic === topic));
    const errors = queues.includes(undefined) ? ["some queues could not be described"] : names.errors;
    return Object.assign(found, { errors });
  };
  const state = useLoad(load, [topic], FIND_EVERY_MS);
  const table = (rows) => html`<${Table} label="Queues" columns=${COLUMNS} ...${{ rows, details }} />`;
  return html`<${Loaded} state=${state}>
    ${(rows) => rows.length > 0 && html`<${Section} title="Queues">${table(rows)}<//>`}
  <//>`;
}
