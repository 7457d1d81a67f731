// Creates, empties and deletes topics.

import { call, list, offsetsAt } from "../lib/api.js";
import { command } from "../lib/command.js";
import { plural } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { go } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { Change, Field, pairs, requireUnchanged, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { useTypedSettings } from "./settings.js";

export function CreateTopic() {
  const [form, bind] = useForm({ name: "", partitions: "", replicas: "", settings: "" });
  const name = form.name.trim();
  const [partitionCount, replicationFactor] = [form.partitions, form.replicas].map((text) =>
    text ? Number(text) : undefined,
  );
  const settings = pairs(form.settings)?.map(([name, value]) => ({ name: name.trim(), value: value.trim() }));
  const { values, warnings, isChecking, problem: refusal } = useTypedSettings(settings ?? []);
  const problem =
    refusal || (!name && "Enter a name.") || (!settings && "Write each setting on a line, as NAME=VALUE.");
  const run = async () => {
    await call("TopicService/CreateTopic", {
      name,
      partitionCount,
      replicationFactor,
      configs: values,
    });
    go(["topics", name]);
    return `The topic ${name} is created.`;
  };
  const partitions = partitionCount ? plural(partitionCount, "partition") : "the default number of partitions";
  const replicas = replicationFactor && `, and ${plural(replicationFactor, "replica")} of each`;
  const effect = html`Creates the topic <${Name} text=${name} /> with ${partitions}${replicas}.`;
  const typed = settings?.map(({ name, value }) => `${name}=${value}`);
  const options = { "-p": partitionCount, "-r": replicationFactor, "-c": typed };
  return html`
    <${Change}
      title="Create a topic"
      verb="Create"
      command=${command(useSession(), "topic create", [name], options)}
      ...${{ effect, problem, warnings, isChecking, run }}
    >
      <${Field} label="Name" ...${bind("name")} />
      <div class="fields">
        <${Field} label="Partitions" type="number" min="1" placeholder="default" ...${bind("partitions")} />
        <${Field} label="Replicas" type="number" min="1" placeholder="default" ...${bind("replicas")} />
      </div>
      <${Field}
        label="Settings"
        hint="optional, one on each line"
        rows="2"
        placeholder="retention.ms=7d"
        ...${bind("settings")}
      />
    <//>
  `;
}

/** Returns a function for `run` that refuses a topic which was deleted and created again while the dialog was open. */
function useSameTopic({ name, topicId }) {
  const [seen] = useState(topicId);
  return async () => {
    const { topic } = await call("TopicService/GetTopic", { name });
    requireUnchanged(`The topic ${name}`, seen, topic.topicId);
  };
}

export function PurgeTopic({ topic: described }) {
  const topic = described.name;
  const requireSameTopic = useSameTopic(described);
  const run = async () => {
    await requireSameTopic();
    const partitions = await list("TopicService/ListPartitions", "partitions", { topic });
    // Each leader deletes by itself, so all of them have to answer first.
    const silent = (await offsetsAt(partitions, { edge: "EDGE_LATEST" })).indexOf(undefined);
    if (silent >= 0)
      throw new Error(`partition ${partitions[silent].partition} has no leader that answers, so nothing was deleted`);
    const before = partitions.map(({ partition }) => ({ topic, partition, offset: -1 }));
    await call("TopicService/DeleteRecords", { before }).catch((error) => {
      if (error.code === "unavailable") error.advice = "The records of other partitions may be deleted.";
      throw error;
    });
    return `The records of ${topic} are deleted.`;
  };
  const effect = html`Deletes all records of <${Name} text=${topic} /> for good, also those that a group has not read
    yet. The topic and its settings stay.`;
  const same = command(useSession(), "topic trim-prefix", [topic], { "-o": "end" });
  return html`<${Change}
    title="Purge the topic"
    verb="Purge"
    destroys=${topic}
    command=${same}
    ...${{ effect, run }}
  />`;
}

export function DeleteTopic({ topic: described }) {
  const topic = described.name;
  const requireSameTopic = useSameTopic(described);
  const run = async () => {
    await requireSameTopic();
    await call("TopicService/DeleteTopic", { name: topic });
    go(["topics"]);
    return `The topic ${topic} is deleted.`;
  };
  const effect = html`Deletes <${Name} text=${topic} /> for good, with its records, its settings, and the offsets that
    groups have in it. Its queues lose their waiting messages.`;
  const same = command(useSession(), "topic delete", [topic]);
  return html`<${Change}
    title="Delete the topic"
    verb="Delete"
    destroys=${topic}
    command=${same}
    ...${{ effect, run }}
  />`;
}
