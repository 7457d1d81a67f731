// One topic: its messages, partitions, groups and settings.

import { Publish } from "../changes/publish.js";
import { DeleteTopic, PurgeTopic } from "../changes/topics.js";
import { call, list } from "../lib/api.js";
import { count, plural, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { offsetRanges, partitionSizes } from "../lib/sizes.js";
import { ChangeButton } from "../ui/change.js";
import { Loaded, Name, Page, Tabs } from "../ui/parts.js";
import { Settings } from "../ui/settings.js";
import { Table } from "../ui/table.js";
import { GroupList } from "./groups.js";
import { Message } from "./message.js";
import { Messages } from "./messages.js";
import { QueuesOfTopic } from "./queues.js";
import { TierTrouble, Tiers, remoteSize } from "./tiers.js";
import { Trouble, recordCount } from "./topics.js";

const TABS = { messages: "Messages", partitions: "Partitions", groups: "Groups", settings: "Settings" };

export function Topic({ name, rest: [word, partition, offset], query }) {
  const { mayDescribeCluster } = useSession();
  const state = useLoad(async (options) => (await call("TopicService/GetTopic", { name }, options)).topic, [name]);
  const topic = state.data;
  const tab = Object.hasOwn(TABS, word) ? word : "messages";
  const partitions = useLoad((options) => topic && loadPartitions(name, mayDescribeCluster, options), [topic?.topicId]);
  const tiered = useLoad((options) => topic && loadTiers(name, options), [topic?.topicId]).data;
  const bytes =
    partitions.data?.every((one) => one.bytes !== undefined) && sum(partitions.data.map((one) => one.bytes));
  const records = recordCount(partitions.data);
  const facts = topic && [
    plural(topic.partitionCount, "partition"),
    plural(topic.replicationFactor, "replica"),
    records !== undefined && plural(records, "record"),
    bytes > 0 && `${size(bytes)}${tiered?.length ? " on disk" : ""}`,
    remoteSize(tiered),
    topic.configs["cleanup.policy"]?.includes("compact") && "compacted",
  ];
  const actions = html`
    <${ChangeButton} label="Purge" dialog=${PurgeTopic} topic=${topic} />
    <${ChangeButton} label="Delete" dialog=${DeleteTopic} topic=${topic} />
    <${ChangeButton} label="Publish" kind="primary" icon="plus" dialog=${Publish} topic=${topic} />
  `;
  const content = () => html`
    <${Tabs} path=${["topics", name]} tabs=${TABS} current=${tab} />
    ${
      tab === "messages" &&
      (offset
        ? html`<${Message} topic=${name} ...${{ partition, offset }} />`
        : html`<${Messages} key=${topic.topicId} ...${{ topic, query }} />`)
    }
    ${
      tab === "partitions" &&
      html`<${Loaded} state=${partitions}>
        ${(rows) => html`<${Table} label="Partitions" columns=${COLUMNS} rows=${rows} />`}
      <//>`
    }
    ${tab === "partitions" && html`<${Tiers} partitions=${tiered} />`}
    ${tab === "groups" && html`<${GroupList} topic=${name} /><${QueuesOfTopic} topic=${name} />`}
    ${tab === "settings" && html`<${Settings} type="topic" name=${name} />`}
  `;
  const badges = html`<${Trouble} partitions=${partitions.data} /> <${TierTrouble} partitions=${tiered} />`;
  const about = topic && html`${facts.filter(Boolean).join(" · ")}${"\u2002"}${badges}`;
  return html`
    <${Page} title=${name} parent="Topics" about=${about} actions=${topic && actions}>
      <${Loaded} state=${state}>${content}<//>
    <//>
  `;
}

async function loadPartitions(topic, withSizes, { signal, show }) {
  const partitions = await list("TopicService/ListPartitions", "partitions", { topic }, { signal, show });
  show(partitions);
  const [ranges, sizes] = await Promise.all([
    offsetRanges(partitions, { signal }),
    withSizes ? partitionSizes([topic], { signal }) : undefined,
  ]);
  return partitions.map((one, at) => ({ ...one, ...ranges[at], bytes: sizes?.get(topic)?.[one.partition] }));
}

const loadTiers = (topic, { signal }) =>
  list("TopicService/ListPartitions", "partitions", { topic, onlyTiered: true }, { signal });

const number = (title, value, format, isMinor) => ({
  title,
  value,
  isMinor,
  isNumber: true,
  show: (row) => format(value(row)),
});
const COLUMNS = [
  {
    title: "Partition",
    value: (one) => one.partition,
    show: (one) => html`${one.partition} <${Trouble} partitions=${[one]} />`,
  },
  {
    title: "Leader",
    value: (one) => one.leaderId,
    show: ({ leaderId }) =>
      leaderId < 0 ? undefined : html`<${Name} text="Node ${leaderId}" to=${["nodes", leaderId]} />`,
  },
  { title: "Replicas", isMinor: true, show: (one) => one.replicas.join(", ") },
  {
    title: "In sync (ISR)",
    show: (one) => one.replicas.filter((node) => one.inSyncReplicas.includes(node)).join(", ") || "none",
  },
  number("First offset", (one) => one.start, count, true),
  number("Next offset", (one) => one.end, count, true),
  number("Size", (one) => one.bytes, size),
];
