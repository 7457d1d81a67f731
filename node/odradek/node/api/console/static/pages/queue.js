// One queue: its messages in each state, its workers and its settings.

import { DeleteQueue, PurgeQueue, Redrive, RedriveMessage } from "../changes/queues.js";
import { call } from "../lib/api.js";
import { count, duration, partitionList, plural, size, time } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { link } from "../lib/route.js";
import { ChangeButton } from "../ui/change.js";
import { Empty, Figures, Loaded, Name, Notice, Page, Tabs } from "../ui/parts.js";
import { Record, RecordList } from "../ui/records.js";
import { Settings } from "../ui/settings.js";
import { Table } from "../ui/table.js";
import { Line } from "../ui/value.js";
import { Bindings, flagsOf } from "./exchanges.js";
import { CLIENT_COLUMNS } from "./group.js";
import { describe, isBlocked, isPolled, refusesPublishers } from "./queues.js";
import { Subscriptions } from "./sns.js";
import { aboutSqs, sqsMessageFacts, sqsRules } from "./sqs.js";

const PEEKED_MAX = 50;
const NO_LIMIT = 32768;
/** What a full queue does, by its `overflow`. */
const WHEN_FULL = {
  "reject-publish": "refuses publishers",
  "reject-publish-dlx": "refuses publishers, and makes dead letters of their messages",
  "drop-head": "gives up on the oldest message",
};
const DELIVERIES = { title: "Deliveries", isMinor: true, show: (item) => item.sqs?.receiveCount ?? item.deliveryCount };
const ASSIGNMENT = { title: "Assignment", show: (worker) => partitionList(worker.partitions) };
const ROLE = { title: "Role", show: (worker) => (worker.active ? "Active" : "Stands by") };
const DUE = { title: "Due", isWide: true, show: (item) => time(item.dueMs) };
/** By the word in the address: the label, the field of QueueCounts, the MessageState, and further columns. */
const STATES = {
  ready: ["Ready", "ready", "MESSAGE_STATE_READY", [DELIVERIES]],
  "in-progress": ["In progress", "inProgress", "MESSAGE_STATE_IN_PROGRESS", [DELIVERIES]],
  delayed: ["Delayed", "delayed", "MESSAGE_STATE_DELAYED", [DUE]],
  "backing-off": ["Backing off", "backingOff", "MESSAGE_STATE_BACKING_OFF", [DUE, DELIVERIES]],
  dead: [
    "Dead",
    "dead",
    "MESSAGE_STATE_DEAD",
    [{ title: "Reason", isWide: true, show: (item) => html`<${Name} text=${item.reason} />` }],
  ],
};
const TABS = {
  ...Object.fromEntries(Object.entries(STATES).map(([tab, [label]]) => [tab, label])),
  workers: "Workers",
  settings: "Settings",
};
/** The tabs that a queue of SQS has no use for, unless workers of another protocol take its messages. */
const NOT_FOR_SQS = ["backing-off", "dead", "workers"];

function tabsOf(queue) {
  if (queue?.amqp) return { ...TABS, bindings: "Bindings" };
  if (!queue?.sqs) return TABS;
  const isUsed = ([tab]) => !(isPolled(queue) && NOT_FOR_SQS.includes(tab));
  return { ...Object.fromEntries(Object.entries(TABS).filter(isUsed)), subscriptions: "Subscriptions" };
}

export function Queue({ name, rest: [word] }) {
  const state = useLoad((options) => describe(name, options), [name], 2000);
  const queue = state.data;
  const tabs = tabsOf(queue);
  const tab = Object.hasOwn(tabs, word) ? word : "ready";
  const redriveKind = queue?.counts.dead > 0 ? "primary" : "";
  const actions = () => html`
    <${ChangeButton} label="Purge" dialog=${PurgeQueue} queue=${queue} isDeadFirst=${tab === "dead"} />
    <${ChangeButton} label="Delete" dialog=${DeleteQueue} queue=${queue} />
    ${!queue.sqs && html`<${ChangeButton} label="Redrive" kind=${redriveKind} dialog=${Redrive} queue=${queue} />`}
  `;
  const workers = [...CLIENT_COLUMNS, queue?.workers.some((one) => one.active) ? ROLE : ASSIGNMENT];
  const content = () => html`
    <${Problems} queue=${queue} />
    <${Figures} figures=${figuresOf(queue, tabs)} />
    <${Rules} queue=${queue} />
    <${Tabs} path=${["queues", name]} tabs=${tabs} current=${tab} />
    ${tab in STATES && html`<${Peek} key=${tab} name=${name} tab=${tab} total=${queue.counts[STATES[tab][1]]} />`}
    ${
      tab === "workers" &&
      html`<${Table}
        label="Workers"
        columns=${workers}
        rows=${queue.workers}
        empty=${html`<${Empty} title="No workers">Messages wait until one starts.<//>`}
      />`
    }
    ${tab === "bindings" && html`<${Bindings} rows=${queue.amqp.bindings} />`}
    ${tab === "subscriptions" && html`<${Subscriptions} rows=${queue.sqs.subscriptions} />`}
    ${tab === "settings" && html`<${Settings} type="group" name=${name} />`}
  `;
  return html`
    <${Page} title=${name} parent="Queues" about=${queue && about(queue)} actions=${queue && actions()}>
      <${Loaded} state=${state}>${content}<//>
    <//>
  `;
}

function about({ topics, maxDeliveries, deadLetterTopic, amqp, sqs }) {
  if (sqs) return aboutSqs(sqs);
  const topicLink = (topic) => html`<${Name} text=${topic} to=${["topics", topic]} />`;
  const source = ({ topic, bindings }, at) => [
    at > 0 && ", ",
    topicLink(topic),
    bindings.length > 0 && html` (<${Name} text=${bindings.join(", ")} />)`,
  ];
  const limit = `${count(maxDeliveries)} ${maxDeliveries === 1 ? "delivery" : "deliveries"}`;
  return html`
    ${amqp ? declared(amqp) : topics.length > 0 ? html`Takes messages from ${topics.map(source)}` : "Has no topic"}
    ${maxDeliveries > 0 && (maxDeliveries === NO_LIMIT ? " · no limit of deliveries" : ` · at most ${limit}`)}
    ${deadLetterTopic && html`· dead letters in ${topicLink(deadLetterTopic)}`}
  `;
}

const declared = (amqp) => [
  html`AMQP queue <${Name} text=${amqp.name} /> in virtual host <${Name} text=${amqp.virtualHost} />`,
  flagsOf(amqp).map((flag) => ` · ${flag}`),
  amqp.arguments.length > 2 && [" · ", html`<${Name} text=${amqp.arguments} />`],
];

const figuresOf = ({ counts, workers }, tabs) => [
  ...Object.entries(STATES)
    .filter(([tab]) => tab in tabs)
    .map(([, [label, field]]) => [label, count(counts[field]), field === "dead" && counts.dead > 0 && "critical"]),
  ["Oldest ready", duration(counts.ready > 0 ? counts.oldestReadyAgeMs : undefined)],
  ...("workers" in tabs ? [["Workers", count(workers.length)]] : []),
];

const keyWord = (queue) => (queue.sqs ? "group" : "key");

/** Lists those of a queue's rules that most queues lack. */
function Rules({ queue }) {
  const { amqp, sqs, counts } = queue;
  const rules = [
    ...(sqs ? sqsRules(sqs) : []),
    queue.ordered && ["Order", `Messages with one ${keyWord(queue)} run one after the other`],
    queue.ordered && [`Behind their ${keyWord(queue)}`, `At least ${plural(counts.blocked, "ready message")}`],
    queue.overflow && ["Limit", limitOf(queue)],
    queue.overflow && ["Full", fullnessOf(queue)],
    amqp?.policy && ["Policy", html`<${Name} text=${amqp.policy} to=${["policies"]} />`],
    amqp?.policy && ["Arguments in effect", html`<${Name} text=${amqp.effectiveArguments} />`],
    amqp?.singleActiveConsumer && ["Consumers", "One is active, and the others stand by"],
    amqp?.consumerTimeoutMs > 0 && ["Consumer timeout", duration(amqp.consumerTimeoutMs)],
  ].filter(Boolean);
  const fact = ([label, value]) =>
    html`<dt>${label}</dt>
      <dd>${value}</dd>`;
  return rules.length > 0 && html`<dl class="facts card padded">${rules.map(fact)}</dl>`;
}

function limitOf({ maxLength, maxBytes, overflow }) {
  const limits = [
    maxLength !== undefined && plural(maxLength, "ready message"),
    maxBytes !== undefined && size(maxBytes),
  ];
  return `${limits.filter(Boolean).join(" or ")}, then it ${WHEN_FULL[overflow]}`;
}

function fullnessOf({ partitions, counts }) {
  const full = partitions.filter((one) => one.full);
  const where = full.length === partitions.length ? "Yes" : `In ${partitionList(full)}`;
  return `${full.length > 0 ? where : "No"} · ${count(counts.refused)} refused and ${count(counts.dropped)} dropped so far`;
}

const STOP_CAUSES = {
  STOP_CAUSE_RETRIES: "wait for a retry",
  STOP_CAUSE_IN_PROGRESS: "are in progress",
  STOP_CAUSE_DEAD_LETTERS: "wait for their dead letters",
};

function stopText(partition) {
  const { cause, setting, limit, partial } = partition.stop;
  const whose = partial ? " of one tenant or priority" : "";
  const bound = setting ? `${setting}=${limit}` : `the fixed limit of ${count(limit)}`;
  const why = `too many ${STOP_CAUSES[cause] ?? "are unfinished"} (${partial ? "half of " : ""}${bound})`;
  return `The queue delivers no new messages${whose} in ${partitionList([partition])}, because ${why}.`;
}

function Problems({ queue }) {
  const { partitions, counts } = queue;
  const blocked = partitions.find(isBlocked);
  const stopped = partitions.find((one) => one.stop);
  const silent = partitions.filter((one) => one.error);
  const stuck = partitions.find((one) => one.deadLetterError);
  return html`
    ${
      silent.length > 0 &&
      html`<${Notice} tone="warning">These numbers lack ${partitionList(silent)}: ${silent[0].error.message}.<//>`
    }
    ${
      stuck &&
      html`<${Notice} tone="warning">
        Dead letters cannot be written (waiting: ${count(counts.deadPending)}): <${Name} text=${stuck.deadLetterError}
      /><//>`
    }
    ${refusesPublishers(queue) && html`<${Notice} tone="warning">The queue is full, and refuses publishers.<//>`}
    ${stopped && html`<${Notice} tone="warning">${stopText(stopped)}<//>`}
    ${
      blocked &&
      html`<${Notice} tone="warning">
        The queue reaches no further messages in ${partitionList([blocked])}, because too many wait with the${" "}
        ${keyWord(queue)}${" "}
        <${Line} base64=${blocked.blockingKey} />
      <//>`
    }
    ${
      counts.lost > 0 &&
      html`<${Notice}
        >Retention or a purge of a topic has deleted ${plural(counts.lost, "unfinished or dead message")}.<//
      >`
    }
  `;
}

function Peek({ name, tab, total }) {
  const [label, , state, columns] = STATES[tab];
  const load = async (options) =>
    (await call("QueueService/PeekQueue", { queue: name, state, limit: PEEKED_MAX }, options)).messages;
  const unfolded = (item) => {
    const facts = [
      item.reason && ["Reason", html`<${Name} text=${item.reason} />`],
      ...(item.sqs ? sqsMessageFacts(item.sqs) : [["Deliveries", item.deliveryCount]]),
      item.dueMs > 0 && ["Due", time(item.dueMs)],
      item.memberId && ["Worker", html`<${Name} text=${item.memberId} />`],
      item.amqpProperties && ["Properties", html`<${Name} text=${item.amqpProperties} />`],
      ["Topic", html`<${Name} text=${item.topic} />`],
    ];
    const original = link(["topics", item.topic, "messages", item.partition, item.record.offset]);
    // The facts say the same as these headers.
    const isShown = ({ key }) =>
      key === "amqp.properties" ? !item.amqpProperties : tab !== "dead" || !/^__dlq\.errors\.(?!hint)/.test(key);
    const record = { ...item.record, headers: item.sqs ? [] : item.record.headers.filter(isShown) };
    const redrive =
      tab === "dead" &&
      !item.sqs &&
      html`<${ChangeButton} label="Redrive this message" dialog=${RedriveMessage} queue=${name} item=${item} />`;
    return html`<${Record}
      item=${{ ...item, record }}
      facts=${facts}
      actions=${html`${redrive}<a class="button" href=${original}>Show in its topic</a>`}
    />`;
  };
  const content = (items) =>
    items.length
      ? html`<div class="card">
          <${RecordList} ...${{ items, columns, unfolded }} />
          ${
            total > items.length &&
            html`<p class="table-end muted">${count(items.length)} of ${plural(total, "message")}</p>`
          }
        </div>`
      : html`<${Empty} title="No messages are ${label.toLowerCase()}" />`;
  return html`<${Loaded} state=${useLoad(load, [name, state], 3000)}>${content}<//>`;
}
