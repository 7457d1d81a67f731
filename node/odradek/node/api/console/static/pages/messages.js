// The messages of a topic: the newest, or from a position, with a search and a live tail.

import { events } from "../lib/api.js";
import { fromBase64, download, toBase64, utf8 } from "../lib/bytes.js";
import { helloCommand } from "../lib/command.js";
import { count, duration, plural } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { PAGE_RECORDS, readOne, useReading } from "../lib/reading.js";
import { go } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { useForm } from "../ui/change.js";
import { Icon } from "../ui/icons.js";
import { Command, Failure, Loading, Notice } from "../ui/parts.js";
import { RecordList, SIZE_COLUMN, isMarker } from "../ui/records.js";
import { Search } from "../ui/table.js";
import { Unfolded } from "./message.js";

const STARTS = [
  ["", "Newest"],
  ["oldest", "Oldest"],
  ["offset", "From an offset"],
  ["time", "From a time"],
];
const PLACES = [
  ["", "Anywhere"],
  ["key", "Key"],
  ["header", "Header"],
];
const HINTS = { "": "Search for text", key: "Search for a whole key", header: "Search for NAME or NAME=VALUE" };
const SEARCH_CHARACTERS_MAX = 256;
/** With more partitions than this, a partition is typed and not chosen from a menu. */
const MENU_PARTITIONS_MAX = 100;

/** `query` is that of the address: from, at (an offset, or a time in ms), partition, q (the search), and in. */
export function Messages({ topic, query }) {
  const { isGone } = useSession();
  const request = requestOf(topic.name, query);
  const [wantsLive, setLive] = useState();
  const [isFew, setFew] = useState(false);
  const isLive = Boolean(request.backward) && (wantsLive ?? isFew);
  const reading = useReading(request, isLive);
  const { items, isBusy, error, remaining, unread } = reading;
  // In a topic that is nearly empty, the user probably waits for a record.
  if (!isFew && !request.filter && request.backward && remaining === 0 && items.length < PAGE_RECORDS) setFew(true);

  const unfolded = (item) => html`<${Unfolded} topic=${topic.name} item=${item} />`;
  return html`
    ${error && !isGone && html`<${Failure} error=${error} />`}
    ${
      unread.length > 0 &&
      html`<${Notice} tone="warning">
        Messages of partition ${unread.map((one) => one.partition).join(", ")} are missing: ${unread[0].error.message}.
        <button onClick=${reading.restart}>Try again</button>
      <//>`
    }
    ${
      (isBusy || isLive) &&
      reading.quotaMs > 0 &&
      html`<${Notice}>Your quota is used up. Reading goes on in about ${duration(reading.quotaMs)}.<//>`
    }
    <div class="card">
      <${Controls} ...${{ topic, query }} onRepeat=${reading.restart}>
        ${
          request.backward &&
          html`<button type="button" class="live" aria-pressed=${isLive} onClick=${() => setLive(!isLive)}>
            <i />Live
          </button>`
        }
        <${DownloadAll} topic=${topic.name} items=${items.filter((one) => !isMarker(one))} />
      <//>
      ${request.filter && html`<${Progress} reading=${reading} />`}
      ${
        items.length > 0 &&
        html`<${RecordList}
          items=${items}
          columns=${[SIZE_COLUMN]}
          unfolded=${unfolded}
          onUnfold=${() => setLive(false)}
        />`
      }
      ${!items.length && isBusy && !request.filter && html`<${Loading} />`}
      ${
        !items.length &&
        remaining === 0 &&
        !unread.length &&
        html`<${NoMessages} request=${request} isLive=${isLive} />`
      }
      ${
        (items.length > 0 || error) &&
        html`<div class="table-end row">
          <span class="muted">
            ${items.length > 0 && `${plural(items.length, "message")}, ${request.backward ? "newest" : "oldest"} first`}
          </span>
          ${
            (remaining > 0 || error || !request.backward) &&
            html`<button class="push" aria-busy=${isBusy} onClick=${() => isBusy || reading.more()}>
              ${error ? "Try again" : request.backward ? "Show older" : "Show newer"}
            </button>`
          }
        </div>`
      }
    </div>
  `;
}

function requestOf(topic, { from, at, partition, q, in: place }) {
  const start = { oldest: { edge: "EDGE_EARLIEST" }, offset: { offset: at }, time: { timestampMs: at } }[from];
  const [, headerKey, headerValue] = /^([^=]*)(?:=(.*))?$/s.exec(q ?? "");
  const header = { headerKey, headerValue: headerValue && toBase64(headerValue) };
  const key = q && { key: toBase64(q), keyMayBeJson: true };
  const filter = q ? (place === "key" ? key : place === "header" ? header : { text: q }) : undefined;
  return { topic, partitions: partition ? [partition] : [], start, backward: !start, filter, includeMarkers: !filter };
}

function Controls({ topic, query, onRepeat, children }) {
  const localTime = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19) ?? "";
  const [form, bind] = useForm(
    {
      from: query.from ?? "",
      offset: query.from === "offset" ? query.at : "0",
      time: localTime(query.from === "time" ? Number(query.at) : Date.now() - 3_600_000),
      partition: query.partition ?? "",
      in: query.in ?? "",
      q: query.q ?? "",
    },
    JSON.stringify(query),
  );
  const submit = (event) => {
    event.preventDefault();
    const at = { offset: form.offset, time: +new Date(form.time) }[form.from];
    const before = location.hash;
    go(["topics", topic.name, "messages"], {
      from: form.from,
      at,
      partition: form.partition,
      in: form.q && form.in,
      q: form.q,
    });
    if (location.hash === before) onRepeat();
  };
  // A choice takes effect at once, unless it needs something typed.
  const choose = ({ target }) =>
    ["offset", "time", "key", "header"].includes(target.value) || setTimeout(() => target.form.requestSubmit());
  const menu = (label, name, choices) => html`
    <select aria-label=${label} onChange=${choose} ...${bind(name)}>
      ${choices.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
    </select>
  `;
  const partitions = () => [
    ["", "All partitions"],
    ...Array.from({ length: topic.partitionCount }, (_, one) => [one, `Partition ${one}`]),
  ];
  return html`
    <form class="toolbar" onSubmit=${submit}>
      ${menu("Start", "from", STARTS)}
      ${
        form.from === "offset" &&
        html`<input class="short" type="number" min="0" required aria-label="Offset" ...${bind("offset")} />`
      }
      ${
        form.from === "time" &&
        html`<input
          type="datetime-local"
          step="1"
          min="1970-01-02T00:00"
          required
          aria-label="Local time"
          ...${bind("time")}
        />`
      }
      ${
        topic.partitionCount > MENU_PARTITIONS_MAX
          ? html`<input
              class="short"
              type="number"
              min="0"
              aria-label="Partition"
              placeholder="Partition"
              ...${bind("partition")}
            />`
          : topic.partitionCount > 1 && menu("Partition", "partition", partitions())
      }
      <${Search}
        maxlength=${form.in ? undefined : SEARCH_CHARACTERS_MAX}
        label=${HINTS[form.in] ?? HINTS[""]}
        ...${bind("q")}
      />
      ${menu("Where to search", "in", PLACES)}
      <button>Show</button>
      <span class="row push">${children}</span>
    </form>
  `;
}

function Progress({ reading: { isBusy, scanned, remaining, more, stop } }) {
  const total = scanned + remaining;
  return html`
    <div class="toolbar progress">
      <progress aria-label="Progress of the search" value=${total ? scanned / total : Number(remaining === 0)} />
      <span class="muted" role="status">
        ${
          remaining === undefined
            ? isBusy
              ? "Searching…"
              : "Stopped"
            : `Searched ${count(scanned)} of ${plural(total, "record")}`
        }
      </span>
      ${
        remaining !== 0 &&
        html`<button class="push" onClick=${isBusy ? stop : more}>${isBusy ? "Stop" : "Continue"}</button>`
      }
    </div>
  `;
}

function NoMessages({ request, isLive }) {
  const session = useSession();
  if (request.filter) return html`<div class="empty"><p class="strong">No message matches</p></div>`;
  if (!request.backward) return html`<div class="empty"><p class="strong">No messages from here on</p></div>`;
  return html`
    <div class="empty">
      <p class="strong">No messages yet</p>
      <p class="muted">Publish one here, or from a terminal.${isLive && " It appears by itself."}</p>
      <${Command} text=${helloCommand(session, request.topic)} />
    </div>
  `;
}

const isCommitted = ({ transaction }) => /_(COMMITTED|UNSPECIFIED)$/.test(transaction);

/**
 * Saves the listed messages in full, as the lines of JSON that `odradek produce -f json` reads.
 * It leaves out those that are not committed, because in a copy they would be.
 */
function DownloadAll({ topic, items }) {
  const [{ isBusy, error }, setState] = useState({});
  const field = (name, base64) => {
    const text = base64 === undefined ? null : utf8(fromBase64(base64));
    return text === undefined ? { [`${name}_base64`]: base64 } : { [name]: text };
  };
  const lineOf = async (item) => {
    const mayHaveEnded = item.transaction === "RECORD_OUTCOME_OPEN";
    const whole = item.isCut || mayHaveEnded ? await readOne(topic, item.partition, item.record.offset, 0) : item;
    if (!whole) throw new Error(`the record at offset ${item.record.offset} was deleted meanwhile`);
    if (!isCommitted(whole)) return undefined;
    const { offset, timestampMs, key, value, headers } = whole.record;
    const named = headers.map((one) => ({ name: one.key, ...field("value", one.value) }));
    const rest = JSON.stringify({ ...field("key", key), ...field("value", value), headers: named });
    // Written by hand, because JavaScript's numbers have fewer than 64 bits.
    const numbers = `"partition":${item.partition},"offset":${offset},"timestamp_ms":${timestampMs}`;
    return new Blob([`{"topic":${JSON.stringify(topic)},${numbers},${rest.slice(1)}\n`]);
  };
  const save = async () => {
    setState({ isBusy: true });
    try {
      const lines = [];
      // In the order of the offsets, so that a copy has the newest value of each key last.
      for (const item of items.toSorted((a, b) => a.partition - b.partition || a.record.offset - b.record.offset))
        lines.push(await lineOf(item));
      const kept = lines.filter(Boolean);
      download(`${topic}.jsonl`, kept);
      if (kept.length < lines.length) {
        const saved = `${count(kept.length)} of ${plural(lines.length, "message")}`;
        const detail = `Saved ${saved}, without the aborted and uncommitted ones.`;
        events.dispatchEvent(new CustomEvent("result", { detail }));
      }
      setState({});
    } catch (error) {
      setState({ error });
    }
  };
  return html`
    ${error && html`<${Failure} error=${error} />`}
    <button type="button" disabled=${!items.length} aria-busy=${isBusy} onClick=${() => isBusy || save()}>
      <${Icon} name="download" />Download
    </button>
  `;
}
