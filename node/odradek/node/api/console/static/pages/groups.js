// The list of all groups, or of those of a topic.

import { list } from "../lib/api.js";
import { command } from "../lib/command.js";
import { count, words } from "../lib/format.js";
import { lagInRecords, lagInTime, listLags } from "../lib/lag.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Badge, Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

export const isShare = (group) => group.type === "GROUP_TYPE_SHARE";
export const typeOf = (group) =>
  group.type === "GROUP_TYPE_UNSPECIFIED" ? "classic" : words(group.type, "GROUP_TYPE_");

/** An empty share group is a queue, which may hold messages. */
function stateOf(group) {
  const state = words(group.state, "GROUP_STATE_");
  return isShare(group) && state === "empty" ? "queue without workers" : state;
}

const TONES = { stable: "good", empty: "", dead: "", "queue without workers": "" };

export const GroupState = ({ group }) =>
  html`<${Badge} tone=${TONES[stateOf(group)] ?? "warning"}>${stateOf(group)}<//>`;

/** Returns the groups with their `memberCount` and `lag`. All have them, so that the table can sort by them. */
async function loadGroups(topic, { signal, show }) {
  const [groups, lags] = await Promise.all([
    list("GroupService/ListGroups", "groups", {}, { signal, show: topic ? undefined : show }),
    listLags({ topic }, { signal }),
  ]);
  const byId = new Map(lags.map((one) => [one.groupId, one]));
  const rows = groups
    .filter((group) => !topic || byId.has(group.groupId))
    .map((group) => {
      const found = byId.get(group.groupId);
      return { ...group, memberCount: found?.memberCount, ...partOf(found, topic) };
    });
  return Object.assign(rows, { errors: groups.errors.length ? groups.errors : lags.errors });
}

const partOf = (group, topic) => (topic ? group?.topics[0] : { lag: group?.topics.length ? group.lag : undefined });

/** The leaders read records for the lag in time, so it is loaded only for the rows that are shown. */
async function loadAges(groups, topic, options) {
  const groupIds = groups.filter((one) => one.lag).map((one) => one.groupId);
  const lags = groupIds.length ? await listLags({ groupIds, topic, includeAges: true }, options) : [];
  const byId = new Map(lags.map((one) => [one.groupId, partOf(one, topic)?.lag]));
  return groups.map((one) => byId.get(one.groupId));
}

export const Abandoned = ({ isAbandoned }) =>
  isAbandoned &&
  html`<span title="No member subscribes to the topic. It does not count for the group's lag.">
    <${Badge}>no longer read<//>
  </span>`;

const COLUMNS = [
  {
    title: "Group",
    value: (group) => group.groupId,
    show: ({ groupId, isAbandoned }) =>
      html`<${Name} text=${groupId} to=${["groups", groupId]} /> <${Abandoned} isAbandoned=${isAbandoned} />`,
  },
  { title: "State", value: stateOf, show: (group) => html`<${GroupState} group=${group} />` },
  { title: "Protocol", isMinor: true, value: typeOf },
  {
    title: "Members",
    isNumber: true,
    isMinor: true,
    value: (group) => group.memberCount,
    show: (group) => count(group.memberCount),
  },
  { title: "Lag", isNumber: true, value: (group) => group.lag?.records, show: (group) => lagInRecords(group.lag) },
  { title: "Lag in time", isNumber: true, isMinor: true, show: (_, lag) => lagInTime(lag) },
];

export const Groups = () => html`<${Page} title="Groups"><${GroupList} /><//>`;

export function GroupList({ topic }) {
  const state = useLoad((options) => loadGroups(topic, options), [topic]);
  const details = (groups, options) => loadAges(groups, topic, options);
  const empty = html`<${Empty}
    title=${topic ? "No consumer groups" : "No groups"}
    command=${command(useSession(), "consume", [topic ?? "greetings"], { "-g": "readers" })}
  >
    A group appears when a consumer joins it, and is listed for users who may describe it.
  <//>`;
  return html`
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
  `;
}
