// Publishes one message.

import { toBase64 } from "../lib/bytes.js";
import { command } from "../lib/command.js";
import { size } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, pairs, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { EncodingFields, encodeOptions, useEncoding, useSchemas } from "./encoding.js";
import { TombstoneEffect, publish } from "./keys.js";

/** `topic` is a Topic of the API. */
export function Publish({ topic: described }) {
  const { name: topic, partitionCount } = described;
  const [form, bind] = useForm({ value: "", key: "", partition: "", headers: "", isTombstone: false });
  const headers = pairs(form.headers);
  const value = form.isTombstone ? undefined : form.value;
  const key = form.key || undefined;
  const schemas = useSchemas(described);
  const keyEncoding = useEncoding(topic, "key", schemas.data?.key);
  const valueEncoding = useEncoding(topic, "value", schemas.data?.value);
  const written = [key && keyEncoding, !form.isTombstone && valueEncoding].filter(Boolean);
  const encodings = written.filter((one) => one.isOn);
  const warnings = written
    .filter((one) => one.isOffered && !one.isOn)
    .map(({ part }) => `Consumers that expect the topic's schema cannot read a ${part} without it.`);
  if (schemas.error) warnings.push(`The topic may need a schema, which is not known: ${schemas.error.message}`);
  const partition = form.partition ? Number(form.partition) : undefined;
  const isByHash = key && partition === undefined && partitionCount !== 1;
  const problem =
    encodings.find((one) => one.problem)?.problem ||
    (!headers && "Write each header on a line, as NAME=VALUE.") ||
    (form.isTombstone && !key && "A tombstone needs a key.") ||
    (form.isTombstone &&
      isByHash &&
      "Enter the partition that has this key, because clients differ in where they put one. " +
        "Or search the messages for the key, and choose “Delete this key” on its record.");
  const run = async () =>
    publish(topic, {
      key: key && (await keyEncoding.encode(key)),
      value: form.isTombstone ? undefined : await valueEncoding.encode(value),
      headers: headers.map(([key, text]) => ({ key, value: toBase64(text) })),
      partition,
    });
  const aValue = valueEncoding.isOn ? "an encoded value" : `a value of ${size(new Blob([form.value]).size)}`;
  const what = form.isTombstone ? "a tombstone" : aValue;
  const where = partition === undefined ? "" : `partition ${partition} of `;
  const note = form.isTombstone
    ? html`<${TombstoneEffect} topic=${topic} />`
    : isByHash && "The key chooses the partition as in Java's client. librdkafka and sarama choose another one.";
  const effect = html`Writes ${what} to ${where}<${Name} text=${topic} />. ${note}`;
  const options = {
    "-k": form.key,
    "-H": headers?.map((pair) => pair.join("=")),
    "-p": partition,
    [form.isTombstone ? "--tombstone" : "--whole-files"]: true,
    ...encodeOptions(encodings),
  };
  return html`
    <${Change}
      title="Publish a message"
      verb="Publish"
      command=${command(useSession(), "produce", [topic], options, value)}
      isChecking=${!schemas.data}
      ...${{ effect, problem, warnings, run }}
    >
      <${Field}
        label="Value"
        rows="5"
        disabled=${form.isTombstone}
        placeholder='{"hello": "world"}'
        ...${bind("value")}
      />
      ${!form.isTombstone && html`<${EncodingFields} encoding=${valueEncoding} />`}
      <div class="fields">
        <${Field} label="Key" placeholder="none" ...${bind("key")} />
        <${Field} label="Partition" type="number" min="0" placeholder="by the key" ...${bind("partition")} />
      </div>
      <${EncodingFields} encoding=${keyEncoding} />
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
