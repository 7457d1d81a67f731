// Resets the offsets of a group, skips a record, and deletes a group.

import { READ_UNCOMMITTED, call, list, offsetsAt } from "../lib/api.js";
import { command } from "../lib/command.js";
import { plural, sum, visible } from "../lib/format.js";
import { partitionKey } from "../lib/lag.js";
import { useLoad } from "../lib/load.js";
import { html, useState } from "../lib/preact.js";
import { go, link } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { offsetRanges } from "../lib/sizes.js";
import { Change, Field, requireUnchanged, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const TARGETS = [
  ["start", "The oldest record"],
  ["end", "After the newest record"],
  ["time", "A time"],
  ["offset", "An offset"],
];
const WITHOUT_COMMIT = " Where the group has no commit and began at the end, it will now read older records.";
const hasMembers = (group) =>
  group.members.length > 0 && `The group has ${plural(group.members.length, "member")}. Stop its consumers first.`;

/** Moves partitions `to` new offsets, unless a consumer has committed another `offset` than the dialog has shown. */
async function setOffsets({ groupId }, moves) {
  const offsets = await list("GroupService/ListGroupOffsets", "offsets", { groupId });
  const committed = new Map(offsets.map((one) => [partitionKey(one), one.offset]));
  for (const move of moves)
    requireUnchanged(`The offset of ${partitionKey(move)}`, move.offset, committed.get(partitionKey(move)));
  const positions = moves.map(({ topic, partition, to }) => ({ topic, partition, position: { offset: String(to) } }));
  await call("GroupService/SetGroupOffsets", { groupId, positions });
}

/** Resets all partitions of the topics in `offsets`, or `only` one. Without any, the user names a topic. */
export function ResetOffsets({ group, offsets, only }) {
  const [form, bind] = useForm({ topic: "", to: "start", time: "", offset: "" });
  const topics = [...new Set(offsets.map((one) => one.topic))];
  const chosen = form.topic ? [form.topic] : topics;
  const { position, word } = targetOf(form);
  const load = (options) => (position && chosen.length ? movesTo(position, chosen, only, offsets, options) : undefined);
  const { data: moves, error } = useLoad(load, [position, chosen, offsets.map((one) => one.committedOffset)]);
  const stuck = moves?.find((one) => one.problem);
  const problem =
    hasMembers(group) ||
    (!chosen.length && "Enter the topic.") ||
    (!position && `Enter the ${form.to}.`) ||
    error?.message ||
    (!moves && "Looking up the offsets…") ||
    (!moves.length && "There is no such topic, or you may not describe it.") ||
    (stuck && `Partition ${stuck.partition} of ${stuck.topic} ${stuck.problem}.`);
  const run = async () => {
    // The offsets that the user has seen, even if more records have arrived since.
    await setOffsets(group, moves);
    return `The offsets of ${visible(group.groupId)} are reset.`;
  };
  const [again, skipped] = [-1, 1].map((sign) =>
    sum((moves ?? []).map((one) => Math.max(0, sign * (one.to - one.from)))),
  );
  const parts = [again && `read ${plural(again, "record")} again`, skipped && `skip ${plural(skipped, "record")}`];
  const mayGoBack = moves?.some((one) => one.offset === undefined && one.to < one.end);
  const otherwise = mayGoBack ? "continue at these offsets" : "continue where it is";
  const effect = html`The group <${Name} text=${group.groupId} /> will
    ${parts.filter(Boolean).join(" and ") || otherwise}.${mayGoBack && WITHOUT_COMMIT}`;
  const flags = { "--to": word, "-t": only ? partitionKey(only) : chosen };
  const same = command(useSession(), "group seek", [group.groupId], flags);
  const columns = [
    { title: "Topic", show: (one) => html`<${Name} text=${one.topic} />` },
    { title: "Partition", isNumber: true, show: (one) => one.partition },
    { title: "From", isNumber: true, show: (one) => one.offset },
    { title: "To", isNumber: true, show: (one) => one.to },
  ];
  return html`
    <${Change}
      title=${only ? "Reset one partition" : "Reset the offsets"}
      verb="Reset"
      command=${same}
      destroys=${skipped && !problem ? group.groupId : undefined}
      ...${{ effect, problem, run }}
    >
      <div class="fields">
        ${
          only
            ? html`<${Field} label="Partition" disabled value=${partitionKey(only)} />`
            : html`<${Field}
                label="Topic"
                choices=${topics.length > 0 && [["", "All of its topics"], ...topics.map((topic) => [topic, topic])]}
                ...${bind("topic")}
              />`
        }
        <${Field} label="Continue at" choices=${TARGETS} ...${bind("to")} />
      </div>
      ${form.to === "time" && html`<${Field} label="Local time" type="datetime-local" step="1" ...${bind("time")} />`}
      ${
        form.to === "offset" &&
        html`<${Field}
          label="Offset"
          hint=${!only && "in each partition"}
          type="number"
          min="0"
          ...${bind("offset")}
        />`
      }
      ${!problem && html`<${Table} label="New offsets" columns=${columns} rows=${moves} isSearchable=${false} />`}
    <//>
  `;
}

/** Returns the form's position for the API, and as a word of the command. */
function targetOf({ to, time, offset }) {
  if (to === "offset") return /^\d+$/.test(offset) ? { position: { offset }, word: offset } : {};
  if (to !== "time") return { position: { edge: to === "start" ? "EDGE_EARLIEST" : "EDGE_LATEST" }, word: to };
  const date = new Date(time);
  return date >= 0 ? { position: { timestampMs: String(+date) }, word: `@${date.toISOString()}` } : {};
}

/**
 * Returns for each partition of the topics its committed `offset`, and the new one as `to`, or a `problem`.
 * `from` is where the group would continue without the reset: at the oldest record, at worst, if it has no offset.
 */
async function movesTo(position, topics, only, offsets, options) {
  const metadata = await call("LogService/Metadata", { topics }, options);
  const partitions = metadata.topics
    .flatMap(({ name, partitions }) => partitions.map(({ partition }) => ({ topic: name, partition })))
    .filter((one) => !only || one.partition === only.partition);
  const committed = new Map(offsets.map((one) => [partitionKey(one), one.committedOffset]));
  // The ends come first: no record with the time means that the group continues at an end, and that must skip none.
  const ranges = await offsetRanges(partitions, options);
  const found = position.offset
    ? partitions.map(() => Number(position.offset))
    : await offsetsAt(partitions, position, options);
  return partitions.map((one, at) => {
    const { start, end } = ranges[at];
    const [offset, to] = [committed.get(partitionKey(one)), found[at] === -1 ? end : found[at]];
    if (end === undefined || to === undefined) return { ...one, from: 0, to: 0, problem: "has no leader that answers" };
    const isOutside = position.offset && (to < start || to > end);
    return {
      ...one,
      offset,
      from: Math.min(end, Math.max(start, offset ?? 0)),
      to,
      end,
      problem: isOutside && `has only the offsets ${start} to ${end}`,
    };
  });
}

const placeOf = ({ highWatermark, lag }) => String(highWatermark - lag.records);

/** Returns the offset of the group's next record, or "". An aborted one counts: a read_uncommitted consumer gets it. */
async function nextRecord(row, options) {
  const offset = placeOf(row);
  if (offset === row.firstUnreadOffset) return offset;
  const request = { topic: row.topic, partitions: [row.partition], start: { offset }, limit: 1, maxFieldBytes: 1 };
  request.isolationLevel = READ_UNCOMMITTED;
  for (;;) {
    const page = await call("RecordService/ReadRecords", request, options);
    if (page.records.length) return page.records[0].record.offset;
    if (page.unread.length) throw new Error(page.unread[0].error.message);
    if (!Number(page.remainingOffsets)) return "";
    request.pageToken = page.nextPageToken;
  }
}

export function SkipRecord({ group, only }) {
  const { topic, partition } = only;
  // The record that the user has seen, even if a consumer commits while it stops.
  const [seen] = useState(only);
  const { data: skipped, error } = useLoad((options) => options.previous ?? nextRecord(seen, options), []);
  if (!skipped) {
    const problem = error?.message || (skipped === "" ? "No record is unread." : "Looking up the record…");
    return html`<${Change} title="Skip one record" verb="Skip" problem=${problem} />`;
  }
  const offset = String(BigInt(skipped) + 1n);
  const run = async () => {
    await setOffsets(group, [{ topic, partition, offset: seen.committedOffset, to: offset }]);
    return `The group ${visible(group.groupId)} skips offset ${skipped} of ${partitionKey(only)}.`;
  };
  const problem =
    hasMembers(group) ||
    (placeOf(only) !== placeOf(seen) && `Offset ${skipped} is no longer the next record. Open this dialog again.`);
  const to = link(["topics", topic, "messages", partition, skipped]);
  const record = html`<a href=${to}>the record at offset ${skipped}</a>`;
  const later = Number(seen.firstUnreadOffset);
  const aborted =
    later > Number(skipped) &&
    ` It is aborted, so a read_committed consumer gets offset ${later} next. To skip that too, reset to ${later + 1}.`;
  const effect = html`The group <${Name} text=${group.groupId} /> will skip ${record} of ${partitionKey(only)}, and
    continue at ${offset}. The record stays in the topic.${aborted}${only.committedOffset ? "" : WITHOUT_COMMIT}`;
  const same = command(useSession(), "group seek", [group.groupId], { "--to": offset, "-t": partitionKey(only) });
  return html`<${Change} title="Skip one record" verb="Skip" command=${same} ...${{ effect, problem, run }} />`;
}

export function DeleteGroup({ group }) {
  const run = async () => {
    await call("GroupService/DeleteGroup", { groupId: group.groupId });
    go(["groups"]);
    return `The group ${visible(group.groupId)} is deleted.`;
  };
  const effect = html`Deletes <${Name} text=${group.groupId} /> with its committed offsets. A consumer that joins it
    later begins as a new one. The topics stay.`;
  const same = command(useSession(), "group delete", [group.groupId]);
  return html`<${Change}
    title="Delete the group"
    verb="Delete"
    destroys=${group.groupId}
    problem=${hasMembers(group)}
    command=${same}
    ...${{ effect, run }}
  />`;
}
