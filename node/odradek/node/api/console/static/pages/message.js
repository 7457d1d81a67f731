// One message in full: on a page of its own, or below its row in the list.

import { DeleteKey } from "../changes/keys.js";
import { download, fromBase64 } from "../lib/bytes.js";
import { useLoad } from "../lib/load.js";
import { html, useState } from "../lib/preact.js";
import { isCommitted, readOne } from "../lib/reading.js";
import { link } from "../lib/route.js";
import { ChangeButton } from "../ui/change.js";
import { Icon } from "../ui/icons.js";
import { Empty, Failure, Loaded } from "../ui/parts.js";
import { Record, isMarker } from "../ui/records.js";

/** Of a longer value the page shows the beginning, because a browser needs seconds to lay out megabytes. */
const SHOWN_BYTES = 512 * 1024;
const RELOAD_MS = 60_000;

export function Message({ topic, partition, offset }) {
  const load = async (options) => ({ item: await readOne(topic, partition, offset, SHOWN_BYTES, options) });
  const around = (show) => link(["topics", topic, "messages"], { from: "offset", at: offset, partition, show });
  const listOf = (item) => around(isCommitted(item) && !isMarker(item) ? "" : "all");
  const content = ({ item }) =>
    item
      ? html`<div class="card padded">
          <${Record}
            item=${item}
            actions=${html`<${Actions} ...${{ topic, item }} /><a class="button" href=${listOf(item)}>List from here</a>`}
          />
        </div>`
      : html`<${Empty} title="Partition ${partition} has no record at offset ${offset}">
          Retention or compaction has removed it, or it is not written yet. <a href=${around()}>List the next ones</a>.
        <//>`;
  return html`<${Loaded} state=${useLoad(load, [topic, partition, offset], RELOAD_MS)}>${content}<//>`;
}

export function Unfolded({ topic, item: listed }) {
  const { partition, record } = listed;
  const load = (options) => (listed.isCut ? readOne(topic, partition, record.offset, SHOWN_BYTES, options) : undefined);
  const item = useLoad(load, [], RELOAD_MS).data ?? listed;
  const own = link(["topics", topic, "messages", partition, record.offset]);
  return html`<${Record}
    item=${item}
    actions=${html`<${Actions} ...${{ topic, item }} /><a class="button" href=${own}><${Icon} name="link" />Link</a>`}
  />`;
}

function Actions({ topic, item }) {
  const { key, value } = item.record;
  return html`
    <${Download} ...${{ topic, item }} />
    ${
      key !== undefined &&
      value !== undefined &&
      html`<${ChangeButton} label="Delete this key" dialog=${DeleteKey} ...${{ topic, item }} />`
    }
  `;
}

/** Saves the bytes of the value as they are. */
function Download({ topic, item }) {
  const [error, setError] = useState();
  const { partition, record } = item;
  const save = async () => {
    const whole = item.isCut ? await readOne(topic, partition, record.offset, 0) : item;
    if (!whole) throw new Error("the record was deleted meanwhile");
    download(`${topic}-${partition}-${record.offset}.bin`, [fromBase64(whole.record.value)]);
  };
  if (isMarker(item) || record.value === undefined) return null;
  return html`
    ${error && html`<${Failure} error=${error} />`}
    <button type="button" onClick=${() => save().then(setError, setError)}>
      <${Icon} name="download" />Download value
    </button>
  `;
}
