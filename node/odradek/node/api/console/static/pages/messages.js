// The messages of a topic: the newest, or from a position, with a search and a live tail.

import { READ_COMMITTED, READ_UNCOMMITTED } from "../lib/api.js";
import { toBase64 } from "../lib/bytes.js";
import { helloCommand } from "../lib/command.js";
import { count, duration, plural } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { PAGE_RECORDS, useReading } from "../lib/reading.js";
import { go } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { useForm } from "../ui/change.js";
import { Command, Failure, Loading, Notice } from "../ui/parts.js";
import { RecordList, SIZE_COLUMN } from "../ui/records.js";
import { Search } from "../ui/table.js";
import { DownloadAll } from "./download.js";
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
const OUTCOMES = [
  ["", "Committed"],
  ["all", "Also aborted"],
];
const HINTS = { "": "Search for text", key: "Search for a whole key", header: "Search for NAME or NAME=VALUE" };
const SEARCH_CHARACTERS_MAX = 256;
/** With more partitions than this, a partition is typed and not chosen from a menu. */
const MENU_PARTITIONS_MAX = 100;

/** `query` is that of the address: from, at (an offset, or a time in ms), partition, q (the search), in, and show. */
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
        <button type="button" onClick=${reading.restart}>Try again</button>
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
        <${DownloadAll} request=${request} isDisabled=${!items.length} />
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
            html`<button type="button" class="push" aria-busy=${isBusy} onClick=${() => isBusy || reading.more()}>
              ${error ? "Try again" : request.backward ? "Show older" : "Show newer"}
            </button>`
          }
        </div>`
      }
    </div>
  `;
}

function requestOf(topic, { from, at, partition, q, in: place, show }) {
  const start = { oldest: { edge: "EDGE_EARLIEST" }, offset: { offset: at }, time: { timestampMs: at } }[from];
  const [, headerKey, headerValue] = /^([^=]*)(?:=(.*))?$/s.exec(q ?? "");
  const header = { headerKey, headerValue: headerValue && toBase64(headerValue) };
  const key = q && { key: toBase64(q), keyMayBeJson: true };
  const filter = q ? (place === "key" ? key : place === "header" ? header : { text: q }) : undefined;
  const outcomes =
    show === "all" ? { isolationLevel: READ_UNCOMMITTED, includeMarkers: !filter } : { isolationLevel: READ_COMMITTED };
  return { topic, partitions: partition ? [partition] : [], start, backward: !start, filter, ...outcomes };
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
      show: query.show ?? "",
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
      show: form.show,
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
      ${menu("Transactions", "show", OUTCOMES)}
      <${Search}
        maxlength=${form.in ? undefined : SEARCH_CHARACTERS_MAX}
        label=${HINTS[form.in] ?? HINTS[""]}
        ...${bind("q")}
      />
      ${menu("Where to search", "in", PLACES)}
      <button type="submit">Show</button>
      <span class="row push">${children}</span>
    </form>
  `;
}

function Progress({ reading: { isBusy, items, scanned, remaining, more, stop } }) {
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
        }${remaining > 0 && ` · ${count(items.length)} found so far`}
      </span>
      ${
        remaining !== 0 &&
        html`<button type="button" class="push" onClick=${isBusy ? stop : more}>
          ${isBusy ? "Stop" : "Continue"}
        </button>`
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
