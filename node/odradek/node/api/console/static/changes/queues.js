// Creates, redrives, purges and deletes queues. `queue` is a Queue of the API.

import { call, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { count, plural, size, sum, visible } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { go } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { useTypedSettings } from "./settings.js";

const MAX_BYTES = "odradek.share.max.bytes";
/** With the options of the command, which the node names when it needs a choice. */
const STARTS = [
  ["", "The default"],
  ["EDGE_EARLIEST", "The topic's oldest message (--from-start)"],
  ["EDGE_LATEST", "New messages only (--from-end)"],
];

const existsAlready = (name) => `The queue ${visible(name)} exists. Enter another name, or change it in its Settings.`;

/** CreateQueue changes a queue that exists, so the dialog looks first. */
async function requireNewQueue(name) {
  const names = await list("QueueService/ListQueues", "queues", {});
  if (names.includes(name)) throw new Error(existsAlready(name));
  if (names.errors.length) throw new Error(`it is not known whether the queue exists: ${names.errors.join("; ")}`);
}

/** `others` are the names of the queues that the page lists. */
export function CreateQueue({ others = [] }) {
  const [form, bind] = useForm({ name: "", topic: "", start: "", isOrdered: false, maxLength: "", maxBytes: "" });
  const name = form.name.trim();
  const topic = form.topic.trim();
  const typedBytes = form.maxBytes.trim();
  const typed = useTypedSettings(typedBytes ? [{ name: MAX_BYTES, value: typedBytes }] : []);
  const maxLength = form.maxLength || undefined;
  const maxBytes = typedBytes ? typed.values[MAX_BYTES] : undefined;
  const problem =
    typed.problem ||
    (!name && "Enter a name.") ||
    (others.includes(name) && existsAlready(name)) ||
    ([maxLength, maxBytes].some((limit) => limit < 1) && "Enter a limit of at least 1, or none.");
  const run = async () => {
    await requireNewQueue(name);
    const request = {
      queue: name,
      topic,
      start: form.start || undefined,
      ordered: form.isOrdered || undefined,
      maxLength,
      maxBytes,
    };
    await call("QueueService/CreateQueue", request);
    go(["queues", name]);
    return `The queue ${visible(name)} is created.`;
  };
  const limits = [maxLength && plural(maxLength, "message"), maxBytes && size(maxBytes)].filter(Boolean);
  const effect = html`
    Creates the queue <${Name} text=${name} /> on the topic <${Name} text=${topic || name} />.
    ${form.start === "EDGE_LATEST" && " It skips the messages that the topic has already."}
    ${form.isOrdered && " Messages with one key run one after the other."}
    ${limits.length > 0 && ` It refuses publishers when its ready messages reach ${limits.join(" or ")}.`}
  `;
  const options = {
    "-t": topic,
    "--from-start": form.start === "EDGE_EARLIEST",
    "--from-end": form.start === "EDGE_LATEST",
    "--ordered": form.isOrdered,
    "--max-length": maxLength,
    "--max-bytes": typedBytes,
  };
  return html`
    <${Change}
      title="Create a queue"
      verb="Create"
      isChecking=${typed.isChecking}
      command=${command(useSession(), "queue create", [name], options)}
      ...${{ effect, problem, run }}
    >
      <${Field} label="Name" ...${bind("name")} />
      <${Field} label="Topic" hint="optional" placeholder="the queue's name" ...${bind("topic")} />
      <${Field} label="Start at" choices=${STARTS} ...${bind("start")} />
      <div class="fields">
        <${Field} label="Length limit" type="number" min="1" placeholder="no limit" ...${bind("maxLength")} />
        <${Field} label="Size limit" hint="such as 500MB" placeholder="no limit" ...${bind("maxBytes")} />
      </div>
      <${Check} label="Deliver in order by key" ...${bind("isOrdered")} />
    <//>
  `;
}

export function Redrive({ queue: { name, counts } }) {
  const [form, bind] = useForm({ limit: "", copy: false });
  const limit = form.limit ? Number(form.limit) : undefined;
  const run = async () => {
    const { redriven, missing, remaining } = await call("QueueService/RedriveQueue", {
      queue: name,
      limit,
      copy: form.copy,
    });
    return [
      `Ready again: ${plural(redriven, "message")}.`,
      missing > 0 ? `The topic no longer has ${count(missing)}: redrive them as copies.` : "",
      remaining > 0 ? `Still dead: ${count(remaining)}.` : "",
    ].join(" ");
  };
  const effect = html`
    Makes ${plural(Math.min(limit ?? Infinity, counts.dead), "dead message")} of <${Name} text=${name} /> ready again,
    in this queue only. ${form.copy && "Every group of the topic gets the copies."}
  `;
  const same = command(useSession(), "queue redrive", [name], { "-n": limit, "--copy": form.copy });
  return html`
    <${Change}
      title="Redrive dead messages"
      verb="Redrive"
      problem=${limit < 1 && "Enter at least 1."}
      command=${same}
      ...${{ effect, run }}
    >
      <${Field} label="At most" type="number" min="1" placeholder="all" ...${bind("limit")} />
      <${Check} label="Publish a copy of each message that the topic no longer has" ...${bind("copy")} />
    <//>
  `;
}

/** `item` is a PeekedMessage. */
export function RedriveMessage({ queue, item }) {
  const [{ copy }, bind] = useForm({ copy: false });
  const messageId = `${item.topic}/${item.partition}@${item.record.offset}`;
  const run = async () => {
    await call("QueueService/RedriveMessage", { queue, messageId, copy });
    return `The message ${messageId} is ready again.`;
  };
  const effect = html`
    Makes <${Name} text=${messageId} /> ready again, only in the queue <${Name} text=${queue} />.
    ${copy && " Every group of the topic gets a copy that is published."}
  `;
  const same = command(useSession(), "queue redrive", [queue, messageId], { "--copy": copy });
  return html`
    <${Change} title="Redrive one message" verb="Redrive" command=${same} ...${{ effect, run }}>
      <${Check} label="Publish a copy if the topic no longer has it" ...${bind("copy")} />
    <//>
  `;
}

export function PurgeQueue({ queue: { name, counts, sqs }, isDeadFirst }) {
  const [form, bind] = useForm({ which: isDeadFirst ? "dead" : "waiting" });
  const isDead = form.which === "dead";
  const run = async () => {
    const { purged } = await call("QueueService/PurgeQueue", {
      queue: name,
      states: isDead ? ["MESSAGE_STATE_DEAD"] : [],
    });
    return `Dropped ${plural(purged, "message")}.`;
  };
  const received = sqs ? counts.inProgress : 0;
  const number = isDead ? counts.dead : sum([counts.ready, counts.delayed, counts.backingOff, received]);
  const choices = sqs
    ? [["waiting", "Ready, delayed and in progress"]]
    : [
        ["waiting", "Ready, delayed and backing off"],
        ["dead", "Dead"],
      ];
  const effect = html`Drops ${plural(number, "message")} of <${Name} text=${name} /> for good. Other queues of the topic
    keep theirs.`;
  const same = command(useSession(), "queue purge", [name], { "--dead": isDead });
  return html`
    <${Change} title="Purge the queue" verb="Purge" destroys=${name} command=${same} ...${{ effect, run }}>
      <${Field} label="Messages" choices=${choices} ...${bind("which")} />
    <//>
  `;
}

export function DeleteQueue({ queue: { name, workers, amqp, sqs } }) {
  const isDeclared = Boolean(amqp || sqs);
  const run = async () => {
    await (isDeclared ? call("TopicService/DeleteTopic", { name }) : call("QueueService/DeleteQueue", { queue: name }));
    go(["queues"]);
    return `The queue ${visible(name)} is deleted.`;
  };
  const effect = isDeclared
    ? html`Deletes <${Name} text=${name} /> with its messages${amqp && " and bindings, and cancels its consumers"}.`
    : html`Deletes <${Name} text=${name} /> with its settings, and forgets which messages are unfinished. Its topics
        stay.`;
  const problem =
    !isDeclared && workers.length > 0 && `The queue has ${plural(workers.length, "worker")}. Stop them first.`;
  const same = command(useSession(), "queue delete", [name]);
  return html`<${Change}
    title="Delete the queue"
    verb="Delete"
    destroys=${name}
    command=${same}
    ...${{ effect, problem, run }}
  />`;
}
