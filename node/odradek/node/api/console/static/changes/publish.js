// Publishes one message.

import { toBase64 } from "../lib/bytes.js";
import { command } from "../lib/command.js";
import { size } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, pairs, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { TombstoneEffect, publish, usePartitionsOf } from "./keys.js";

export function Publish({ topic }) {
  const [form, bind] = useForm({ value: "", key: "", partition: "", headers: "", isTombstone: false });
  const headers = pairs(form.headers);
  const value = form.isTombstone ? undefined : form.value;
  const key = form.key ? toBase64(form.key) : undefined;
  const sought = form.partition ? undefined : key;
  const search = usePartitionsOf(topic, sought, form.isTombstone);
  const partitions = form.partition ? [Number(form.partition)] : (search?.partitions ?? []);
  const failure = search?.error && `The search for the key has failed (${search.error.message}).`;
  const problem =
    (!headers && "Write each header on a line, as NAME=VALUE.") ||
    (form.isTombstone && !key && "A tombstone needs a key.") ||
    (sought && !search && "Searching for the partition that has this key…") ||
    (form.isTombstone && failure && `${failure} Enter its partition.`);
  const run = () => {
    const record = {
      key,
      value: value && toBase64(value),
      headers: headers.map(([key, text]) => ({ key, value: toBase64(text) })),
    };
    return publish(topic, partitions.length ? partitions.map((partition) => ({ ...record, partition })) : [record]);
  };
  const what = form.isTombstone ? "a tombstone" : `a value of ${size(new Blob([value]).size)}`;
  const where = partitions.length ? `partition ${partitions.join(" and ")} of ` : "";
  const note = partitions.length
    ? form.isTombstone && html`<${TombstoneEffect} topic=${topic} />`
    : key &&
      `${failure ?? "No record has this key."} Its partition is chosen as by Java's client, not as by librdkafka.`;
  const effect = html`
    Writes ${what} to ${where}<${Name} text=${topic} />${search?.isFound && ", where the key is"}. ${note}
  `;
  const options = {
    "-k": form.key,
    "-H": headers?.map((pair) => pair.join("=")),
    "-p": partitions.length === 1 && partitions[0], // for a tombstone, the command finds several itself
    [form.isTombstone ? "--tombstone" : "--whole-files"]: true,
  };
  return html`
    <${Change}
      title="Publish a message"
      verb="Publish"
      command=${command(useSession(), "produce", [topic], options, value)}
      ...${{ effect, problem, run }}
    >
      <${Field}
        label="Value"
        rows="5"
        disabled=${form.isTombstone}
        placeholder='{"hello": "world"}'
        ...${bind("value")}
      />
      <div class="fields">
        <${Field} label="Key" placeholder="none" ...${bind("key")} />
        <${Field} label="Partition" type="number" min="0" placeholder="by the key" ...${bind("partition")} />
      </div>
      <${Field}
        label="Headers"
        hint="optional, one on each line"
        rows="2"
        placeholder="source=console"
        ...${bind("headers")}
      />
      <${Check} label="A tombstone, without a value" ...${bind("isTombstone")} />
    <//>
  `;
}
