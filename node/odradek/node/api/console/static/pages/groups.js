// The list of groups.

import { call, callEach, list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { count, words } from "../lib/format.js";
import { loadOffsets, totalLag } from "../lib/lag.js";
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

const details = (groups, { signal }) =>
  callEach(groups, async ({ groupId }) => {
    const { group } = await call("GroupService/GetGroup", { groupId }, { signal });
    return { members: group.members.length, ...totalLag(isShare(group) ? [] : await loadOffsets(group, { signal })) };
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
  { title: "Lag", isNumber: true, show: (_, detail) => detail?.records },
  { title: "Lag in time", isNumber: true, isMinor: true, show: (_, detail) => detail?.time },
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
