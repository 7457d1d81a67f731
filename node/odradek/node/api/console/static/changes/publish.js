// Publishes one message.

import { toBase64 } from "../lib/bytes.js";
import { command } from "../lib/command.js";
import { size } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, pairs, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { EncodingFields, encodeOptions, useEncoding, useSubjects } from "./encoding.js";
import { TombstoneEffect, publish } from "./keys.js";

export function Publish({ topic, partitionCount }) {
  const [form, bind] = useForm({ value: "", key: "", partition: "", headers: "", isTombstone: false });
  const headers = pairs(form.headers);
  const value = form.isTombstone ? undefined : form.value;
  const key = form.key || undefined;
  const subjects = useSubjects(topic);
  const keyEncoding = useEncoding(topic, "key", subjects.data);
  const valueEncoding = useEncoding(topic, "value", subjects.data);
  const encodings = [key && keyEncoding, !form.isTombstone && valueEncoding].filter((one) => one?.isOn);
  const warnings = [
    !subjects.data && subjects.error && `The topic may need a schema, which is not known: ${subjects.error.message}`,
    valueEncoding.isOffered &&
      !valueEncoding.isOn &&
      !form.isTombstone &&
      "Consumers that expect the topic's schema cannot read a value without it.",
  ].filter(Boolean);
  const partition = form.partition ? Number(form.partition) : undefined;
  const isByHash = key && partition === undefined && partitionCount !== 1;
  const problem =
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
  const written = valueEncoding.isOn ? "an encoded value" : `a value of ${size(new Blob([form.value]).size)}`;
  const what = form.isTombstone ? "a tombstone" : written;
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
      isChecking=${!subjects.data && !subjects.error}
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
