// The button that saves all messages of a search or a range, as the lines of JSON that `odradek produce -f json` reads.

import { READ_UNCOMMITTED, call, events } from "../lib/api.js";
import { download, fromBase64, utf8 } from "../lib/bytes.js";
import { count, plural, size } from "../lib/format.js";
import { pause } from "../lib/load.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { isCommitted } from "../lib/reading.js";
import { Icon } from "../ui/icons.js";
import { Failure } from "../ui/parts.js";

/** The browser holds the whole file before it saves it. */
const FILE_BYTES_MAX = 256 * 1024 * 1024;
const PAGE_RECORDS_MAX = 1000;
const QUOTA_PAUSE_MS = 2000;

/** `request` is the ReadRecordsRequest of the list. A file has all of its committed messages, or there is no file. */
export function DownloadAll({ request, isDisabled }) {
  const [{ found, error }, setState] = useState({});
  const running = useRef(null);
  const stop = () => running.current?.abort();
  useEffect(() => {
    setState({});
    return stop;
  }, [JSON.stringify(request)]);

  const save = async () => {
    const { signal } = (running.current = new AbortController());
    setState({ found: 0 });
    try {
      const { lines, leftOut } = await readAll(request, signal, (found) => setState({ found }));
      download(`${request.topic}.jsonl`, lines);
      const detail = leftOut
        ? `Saved ${count(lines.length)} of ${plural(lines.length + leftOut, "message")}, without the aborted and uncommitted ones.`
        : `Saved ${plural(lines.length, "message")}.`;
      events.dispatchEvent(new CustomEvent("result", { detail }));
      setState({});
    } catch (error) {
      setState(signal.aborted ? {} : { error });
    }
  };
  if (found !== undefined)
    return html`
      <span class="muted" role="status">${plural(found, "message")} so far</span>
      <button type="button" onClick=${stop}>Cancel the download</button>
    `;
  return html`
    ${error && html`<${Failure} error=${error}>Nothing was saved.<//>`}
    <button type="button" disabled=${isDisabled} onClick=${save}><${Icon} name="download" />Download</button>
  `;
}

/** Returns the `lines` of the file, and how many messages are `leftOut` because a copy would make them committed. */
async function readAll(request, signal, showCount) {
  // An open transaction would hide the messages behind it, and nobody would learn that some are missing.
  const asked = { ...request, isolationLevel: READ_UNCOMMITTED, includeMarkers: false, limit: PAGE_RECORDS_MAX };
  const found = [];
  let [bytes, leftOut] = [0, 0];
  let page;
  do {
    page = await readPage({ ...asked, pageToken: page?.nextPageToken }, signal);
    const [unread] = page.unread;
    if (unread) throw new Error(`partition ${unread.partition} cannot be read: ${unread.error.message}`);
    const committed = page.records.filter(isCommitted);
    leftOut += page.records.length - committed.length;
    for (const item of committed) {
      const line = new TextEncoder().encode(lineOf(request.topic, item));
      found.push({ partition: item.partition, offset: Number(item.record.offset), line });
      bytes += line.length;
    }
    if (bytes > FILE_BYTES_MAX)
      throw new Error(
        `the messages have more than ${size(FILE_BYTES_MAX)}. Choose fewer, or use odradek consume -f json`,
      );
    showCount(found.length);
  } while (Number(page.remainingOffsets) > 0);
  // In the order of the offsets, so that a copy has the newest value of each key last.
  found.sort((a, b) => a.partition - b.partition || a.offset - b.offset);
  return { lines: found.map((one) => one.line), leftOut };
}

async function readPage(request, signal) {
  while (true) {
    try {
      return await call("RecordService/ReadRecords", request, { signal });
    } catch (error) {
      if (error.reason !== "THROTTLING_QUOTA_EXCEEDED") throw error;
      await pause(QUOTA_PAUSE_MS, signal);
    }
  }
}

function lineOf(topic, { partition, record: { offset, timestampMs, key, value, headers } }) {
  const named = headers.map((one) => ({ name: one.key, ...field("value", one.value) }));
  const rest = JSON.stringify({ ...field("key", key), ...field("value", value), headers: named });
  // Written by hand, because JavaScript's numbers have fewer than 64 bits.
  const numbers = `"partition":${partition},"offset":${offset},"timestamp_ms":${timestampMs}`;
  return `{"topic":${JSON.stringify(topic)},${numbers},${rest.slice(1)}\n`;
}

function field(name, base64) {
  const text = base64 === undefined ? null : utf8(fromBase64(base64));
  return text === undefined ? { [`${name}_base64`]: base64 } : { [name]: text };
}
