// The list of groups.

import { call, callEach, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { count, duration, sum, words } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Badge, Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

export const isShare = (group) => group.type === "GROUP_TYPE_SHARE";
export const typeOf = (group) =>
  group.type === "GROUP_TYPE_UNSPECIFIED" ? "classic" : words(group.type, "GROUP_TYPE_");
const stateOf = (group) => words(group.state, "GROUP_STATE_");

export const GroupState = ({ group }) =>
  html`<${Badge} tone=${{ stable: "good", empty: "", dead: "" }[stateOf(group)] ?? "warning"}>${stateOf(group)}<//>`;

/** Returns the committed offsets of a group, each with its `lag` in records if that is known. */
export async function loadOffsets(groupId, options) {
  const offsets = await list(
    "GroupService/ListGroupOffsets",
    "offsets",
    { groupId, includeLagMs: true },
    { signal: options.signal },
  );
  return offsets.map((one) => ({
    ...one,
    lag: one.highWatermark < 0 ? undefined : Math.max(0, one.highWatermark - one.offset),
  }));
}

/** The lag of all partitions, in records and in ms. There is none if that of one is unknown. */
export function totalLag(offsets) {
  const all = (field) => offsets?.length > 0 && offsets.every((one) => one[field] !== undefined);
  return {
    records: all("lag") ? sum(offsets.map((one) => one.lag)) : undefined,
    ms: all("lagMs") ? offsets.reduce((most, one) => Math.max(most, one.lagMs), 0) : undefined,
  };
}

const details = (groups, { signal }) =>
  callEach(groups, async ({ groupId, type }) => {
    const { group } = await call("GroupService/GetGroup", { groupId }, { signal });
    return {
      members: group.members.length,
      ...totalLag(isShare({ type }) ? [] : await loadOffsets(groupId, { signal })),
    };
  });

const COLUMNS = [
  {
    title: "Group",
    value: (group) => group.groupId,
    show: ({ groupId }) => html`<${Name} text=${groupId} to=${["groups", groupId]} />`,
  },
  { title: "State", value: stateOf, show: (group) => html`<${GroupState} group=${group} />` },
  { title: "Protocol", isMinor: true, value: typeOf },
  { title: "Members", isNumber: true, isMinor: true, show: (_, detail) => count(detail?.members) },
  { title: "Lag", isNumber: true, show: (_, detail) => count(detail?.records) },
  { title: "Lag in time", isNumber: true, isMinor: true, show: (_, detail) => duration(detail?.ms) },
];

export function Groups() {
  const state = useLoad((options) => list("GroupService/ListGroups", "groups", {}, options), []);
  const empty = html`<${Empty}
    title="No groups"
    command=${command(useSession(), "consume", ["greetings"], { "-g": "readers" })}
  >
    A group appears when a consumer joins it, and is listed for users who may describe it.
  <//>`;
  return html`
    <${Page} title="Groups">
      <${Loaded} state=${state}>
        ${(rows) =>
          html`<${Table}
            label="Groups"
            columns=${COLUMNS}
            isSearchable
            isPartial=${state.isPartial}
            ...${{ rows, details, empty }}
          />`}
      <//>
    <//>
  `;
}
