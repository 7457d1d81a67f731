// Publishes one message.

import { call } from "../lib/api.js";
import { toBase64 } from "../lib/bytes.js";
import { command } from "../lib/command.js";
import { size } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Change, Check, Field, pairs, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";

export function Publish({ topic }) {
  const [form, bind] = useForm({ value: "", key: "", partition: "", headers: "", isTombstone: false });
  const headers = pairs(form.headers);
  const value = form.isTombstone ? undefined : form.value;
  const partition = form.partition ? Number(form.partition) : undefined;
  const problem =
    (!headers && "Write each header on a line, as NAME=VALUE.") ||
    (form.isTombstone && !form.key && "A tombstone needs a key.");
  const run = async () => {
    const record = {
      key: form.key ? toBase64(form.key) : undefined,
      value: value && toBase64(value),
      headers: headers.map(([key, text]) => ({ key, value: toBase64(text) })),
      partition,
    };
    // Publish would create a topic that was deleted while this dialog was open.
    await call("TopicService/GetTopic", { name: topic });
    const { partitions, offsets } = await call("RecordService/Publish", { topic, records: [record] });
    return `Published at offset ${offsets[0]} of partition ${partitions[0]}.`;
  };
  const effect = html`
    Writes ${form.isTombstone ? "a tombstone" : `a value of ${size(new Blob([value]).size)}`} to
    <${Name} text=${topic} />.
    ${form.isTombstone && "If the topic is compacted, that deletes the earlier records of the key."}
  `;
  const options = {
    "-k": form.key,
    "-H": headers?.map((pair) => pair.join("=")),
    "-p": partition,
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
