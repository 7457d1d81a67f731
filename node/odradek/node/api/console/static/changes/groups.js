// Resets the offsets of a group, and deletes a group.

import { call, offsetsAt } from "../lib/api.js";
import { command } from "../lib/command.js";
import { plural, sum, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { go } from "../lib/route.js";
import { useSession } from "../lib/session.js";
import { offsetRanges } from "../lib/sizes.js";
import { Change, Field, useForm } from "../ui/change.js";
import { Name } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const TARGETS = [
  ["start", "The oldest record"],
  ["end", "After the newest record"],
  ["time", "A time"],
  ["offset", "An offset"],
];
const hasMembers = (group) =>
  group.members.length > 0 && `The group has ${plural(group.members.length, "member")}. Stop its consumers first.`;

export function ResetOffsets({ group, offsets }) {
  const [form, bind] = useForm({ topic: "", to: "start", time: "", offset: "" });
  const chosen = offsets.filter((one) => [one.topic, ""].includes(form.topic));
  const { position, word } = targetOf(form);
  const load = (options) => position && movesTo(position, chosen, options);
  const { data: moves, error } = useLoad(load, [position, chosen.map((one) => [one.topic, one.partition, one.offset])]);
  const stuck = moves?.find((one) => one.problem);
  const problem =
    hasMembers(group) ||
    (!position && `Enter the ${form.to}.`) ||
    error?.message ||
    (!moves && "Looking up the offsets…") ||
    (stuck && `Partition ${stuck.partition} of ${stuck.topic} ${stuck.problem}.`);
  const run = async () => {
    // The offsets that the user has seen, even if more records have arrived since.
    const positions = moves.map(({ topic, partition, to }) => ({ topic, partition, position: { offset: String(to) } }));
    await call("GroupService/SetGroupOffsets", { groupId: group.groupId, positions });
    return `The offsets of ${visible(group.groupId)} are reset.`;
  };
  const [again, skipped] = [-1, 1].map((sign) =>
    sum((moves ?? []).map((one) => Math.max(0, sign * (one.to - one.offset)))),
  );
  const effect = html`The group <${Name} text=${group.groupId} /> will read ${plural(again, "record")} again, and skip
    ${plural(skipped, "record")}.`;
  const partitions = [...Map.groupBy(chosen, (one) => one.topic)].map(
    ([topic, some]) => `${topic}/${some.map((one) => one.partition)}`,
  );
  const same = command(useSession(), "group seek", [group.groupId], { "--to": word, "-t": form.topic && partitions });
  const topics = [...new Set(offsets.map((one) => one.topic))];
  const columns = [
    { title: "Topic", show: (one) => html`<${Name} text=${one.topic} />` },
    { title: "Partition", isNumber: true, show: (one) => one.partition },
    { title: "From", isNumber: true, show: (one) => one.offset },
    { title: "To", isNumber: true, show: (one) => one.to },
  ];
  return html`
    <${Change}
      title="Reset the offsets"
      verb="Reset"
      command=${same}
      destroys=${skipped && !problem ? group.groupId : undefined}
      ...${{ effect, problem, run }}
    >
      <div class="fields">
        <${Field}
          label="Topic"
          choices=${[["", "All of its topics"], ...topics.map((topic) => [topic, topic])]}
          ...${bind("topic")}
        />
        <${Field} label="Continue at" choices=${TARGETS} ...${bind("to")} />
      </div>
      ${form.to === "time" && html`<${Field} label="Local time" type="datetime-local" step="1" ...${bind("time")} />`}
      ${
        form.to === "offset" &&
        html`<${Field} label="Offset" hint="in each partition" type="number" min="0" ...${bind("offset")} />`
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

/** Adds to each committed offset the one at the position, as `to`, or a `problem`. */
async function movesTo(position, offsets, options) {
  // The ends come first: no record with the time means that the group continues at an end, and that must skip none.
  const ranges = await offsetRanges(offsets, options);
  const found = position.offset
    ? offsets.map(() => Number(position.offset))
    : await offsetsAt(offsets, position, options);
  return offsets.map((one, at) => {
    const { start, end } = ranges[at];
    const to = found[at] === -1 ? end : found[at];
    if (end === undefined || to === undefined) return { ...one, to: one.offset, problem: "has no leader that answers" };
    return {
      ...one,
      to,
      problem: (to < start || (position.offset && to > end)) && `has only the offsets ${start} to ${end}`,
    };
  });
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
