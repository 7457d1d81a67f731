// Deletes the key of a record in that record's partition. Clients differ in where they put a key.

import { call } from "../lib/api.js";
import { fromBase64, readable } from "../lib/bytes.js";
import { command } from "../lib/command.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { readOne } from "../lib/reading.js";
import { useSession } from "../lib/session.js";
import { Change } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { Line } from "../ui/value.js";

const RELOAD_MS = 60_000;
/** Linux refuses an argument of 128 KiB. */
const COMMAND_KEY_BYTES_MAX = 100_000;

export function DeleteKey({ topic, item: { partition, record, keyBytes } }) {
  const session = useSession();
  const wholeKey = async (options) => {
    if (fromBase64(record.key).length === keyBytes) return record.key;
    const whole = await readOne(topic, partition, record.offset, keyBytes, options);
    if (!whole) throw new Error("The record was deleted meanwhile.");
    return whole.record.key;
  };
  const { data: key, error } = useLoad(wholeKey, [], RELOAD_MS);
  const text = key && readable(fromBase64(key));
  const line = JSON.stringify({ key_base64: key, value: null });
  return html`
    <${Change}
      title="Delete this key"
      verb="Delete"
      problem=${key === undefined && (error?.message ?? "Loading the key…")}
      effect=${html`Writes a tombstone to partition ${partition} of <${Name} text=${topic} />.${" "}
        <${TombstoneEffect} topic=${topic} />`}
      command=${
        keyBytes <= COMMAND_KEY_BYTES_MAX &&
        (text
          ? command(session, "produce", [topic], { "-k": text, "-p": partition, "--tombstone": true })
          : command(session, "produce", [topic], { "-p": partition, "-f": "json" }, line))
      }
      run=${() => publish(topic, { key, partition })}
    >
      <dl class="facts">
        <dt>Key</dt>
        <dd><${Line} base64=${record.key} /></dd>
      </dl>
    <//>
  `;
}

export function TombstoneEffect({ topic }) {
  const request = { resource: { type: "CONFIG_RESOURCE_TYPE_TOPIC", name: topic }, names: ["cleanup.policy"] };
  const { data } = useLoad((options) => call("ConfigService/ListConfigs", request, options), [topic], RELOAD_MS);
  const policy = data?.configs[0]?.value;
  if (policy === undefined) return "If the topic is compacted, that deletes the earlier records of the key there.";
  return policy.includes("compact")
    ? "Compaction then deletes the earlier records of the key there."
    : html`<span class="strong">The topic is not compacted, so the earlier records of the key stay.</span>`;
}

/** Publishes a record, and returns a sentence on where it is. */
export async function publish(topic, record) {
  // Publish would create a topic that was deleted while the dialog was open.
  await call("TopicService/GetTopic", { name: topic });
  const { partitions, offsets } = await call("RecordService/Publish", { topic, records: [record] });
  return `Published at offset ${offsets[0]} of partition ${partitions[0]}.`;
}
