// The list of topics.

import { CreateTopic } from "../changes/topics.js";
import { call, list } from "../lib/api.js";
import { helloCommand } from "../lib/command.js";
import { count, size, sum } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useMemo } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { offsetRanges, partitionSizes } from "../lib/sizes.js";
import { ChangeButton } from "../ui/change.js";
import { Badge, Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

/** The most partitions whose offsets the list asks for. Beyond them, only the page of a topic has its number. */
const COUNTED_MAX = 2000;

export const CreateTopicButton = () =>
  html`<${ChangeButton} label="Create topic" kind="primary" icon="plus" dialog=${CreateTopic} />`;

export function Topics() {
  const session = useSession();
  const state = useLoad((options) => list("TopicService/ListTopics", "topics", {}, options), [], 2000);
  // These two wait for the list, so that they do not delay it.
  const isListed = Boolean(state.data) && !state.isPartial;
  const wantsSizes = isListed && session.mayDescribeCluster;
  const sizes = useLoad((options) => (wantsSizes ? partitionSizes([], options) : undefined), [wantsSizes]).data;
  const unhealthy = useLoad((options) => (isListed ? unhealthyByTopic(options) : undefined), [isListed]).data;
  const rows = useMemo(
    () =>
      state.data?.map((topic) => ({
        ...topic,
        bytes: wholeSize(sizes?.get(topic.name), topic.partitionCount),
      })),
    [state.data, sizes],
  );
  const name = (topic) =>
    html`<${Name} text=${topic.name} to=${["topics", topic.name]} />
      <${Trouble} partitions=${unhealthy?.get(topic.name)} />`;
  const columns = [
    { title: "Name", value: (topic) => topic.name, show: name },
    { title: "Partitions", isNumber: true, value: (topic) => topic.partitionCount },
    { title: "Replicas", isNumber: true, isMinor: true, value: (topic) => topic.replicationFactor },
    { title: "Records", isNumber: true, isMinor: true, show: (_, records) => count(records) },
    { title: "Size", isNumber: true, value: (topic) => topic.bytes, show: (topic) => size(topic.bytes) },
  ];
  const empty = !session.hasAuthorizer
    ? html`<${Empty} title="No topics yet" command=${helloCommand(session, "greetings")}>
        Create one, or write a first record from a terminal. It appears here by itself.
      <//>`
    : html`<${Empty} title="No topics that you may see">
        A topic is listed for users who have the permission Describe on it.
      <//>`;
  return html`
    <${Page} title="Topics" actions=${html`<${CreateTopicButton} />`}>
      <${Loaded} state=${state}>
        ${() =>
          html`<${Table}
            label="Topics"
            isSearchable
            isPartial=${state.isPartial}
            details=${recordCounts}
            ...${{ columns, rows, empty }}
          />`}
      <//>
    <//>
  `;
}

const wholeSize = (sizes, partitions) => (sizes && Object.keys(sizes).length === partitions ? sum(sizes) : undefined);

export function Trouble({ partitions = [] }) {
  if (partitions.some((one) => one.leaderId < 0)) return html`<${Badge} tone="critical">offline<//>`;
  if (partitions.some((one) => one.underReplicated)) return html`<${Badge} tone="warning">under-replicated<//>`;
  return (
    partitions.some((one) => one.addingReplicas.length + one.removingReplicas.length) &&
    html`<${Badge} tone="note">moving<//>`
  );
}

async function unhealthyByTopic({ signal }) {
  // The node looks at every partition for the list, but has these numbers at hand.
  const cluster = await call("ClusterService/GetCluster", {}, { signal });
  if (cluster.underReplicatedPartitionCount + cluster.leaderlessPartitionCount === 0) return undefined;
  return Map.groupBy(
    await list("TopicService/ListPartitions", "partitions", { onlyUnhealthy: true }, { signal }),
    (one) => one.topic,
  );
}

async function recordCounts(topics, options) {
  const partitions = [];
  for (const { name, partitionCount } of topics) {
    if (partitions.length + partitionCount > COUNTED_MAX) continue;
    for (let partition = 0; partition < partitionCount; partition++) partitions.push({ topic: name, partition });
  }
  const byTopic = Map.groupBy(await offsetRanges(partitions, options), (_, at) => partitions[at].topic);
  return topics.map(({ name }) => recordCount(byTopic.get(name)));
}

/** The offsets between the ends, so markers and records that compaction has removed count too. */
export const recordCount = (ranges) =>
  ranges?.every((one) => one.end !== undefined) ? sum(ranges.map((one) => one.end - one.start)) : undefined;
