// One group of any protocol: its lag, its members and its last rebalances.

import { DeleteGroup, ResetOffsets, SkipRecord } from "../changes/groups.js";
import { call } from "../lib/api.js";
import { count, duration, partitionList, plural, ranges, time, visible, words } from "../lib/format.js";
import { lagInRecords, lagInTime, loadLag, partitionKey } from "../lib/lag.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { link } from "../lib/route.js";
import { ChangeButton } from "../ui/change.js";
import { Badge, Empty, Figures, Loaded, Name, Page, Section, Tabs } from "../ui/parts.js";
import { Settings } from "../ui/settings.js";
import { Table } from "../ui/table.js";
import { Abandoned, GroupState, isShare, typeOf } from "./groups.js";

const TABS = { status: "Status", settings: "Settings" };

export function Group({ name, rest: [tab] }) {
  const state = useLoad(
    async (options) => (await call("GroupService/GetGroup", { groupId: name }, options)).group,
    [name],
    3000,
  );
  const group = state.data;
  const hasOffsets = Boolean(group) && !isShare(group);
  const offsets = useLoad((options) => (hasOffsets ? loadLag(name, options) : undefined), [name, hasOffsets], 3000);
  const partitions = offsets.data?.partitions;
  const actions = hasOffsets
    ? html`<${ChangeButton} label="Delete" dialog=${DeleteGroup} group=${group} /> ${
          partitions &&
          html`<${ChangeButton} label="Reset offsets" dialog=${ResetOffsets} group=${group} offsets=${partitions} />`
        }`
    : group && html`<a class="button" href=${link(["queues", name])}>Show its queue</a>`;
  const about = group && [
    `${typeOf(group)} protocol`,
    group.assignor && `${visible(group.assignor)} assignor`,
    `coordinated by node ${group.coordinatorId}`,
  ];
  const content = () => html`
    <${Tabs} path=${["groups", name]} tabs=${TABS} current=${tab === "settings" ? tab : "status"} />
    ${
      tab === "settings"
        ? html`<${Settings} type="group" name=${name} />`
        : html`<${Status} ...${{ group, offsets }} />`
    }
  `;
  return html`
    <${Page} title=${name} parent="Groups" about=${about?.filter(Boolean).join(" · ")} actions=${actions}>
      <${Loaded} state=${state}>${content}<//>
    <//>
  `;
}

function Status({ group, offsets }) {
  const lag = offsets.data?.lag;
  const figures = [
    ["State", html`<${GroupState} group=${group} />`],
    ["Members", count(group.members.length)],
    ...(isShare(group)
      ? []
      : [
          ["Lag in records", lagInRecords(lag)],
          ["Lag in time", lagInTime(lag)],
        ]),
    [typeOf(group) === "classic" ? "Generation" : "Epoch", group.generation],
  ];
  const noMembers = html`<${Empty} title="No members">Start a consumer with this group id.<//>`;
  const noRebalances = html`<${Empty} title="No rebalances yet" />`;
  return html`
    <${Figures} figures=${figures} />
    ${
      !isShare(group) &&
      html`<${Section} title="Offsets">
        <${Loaded} state=${offsets}>${(data) => html`<${Offsets} group=${group} rows=${data.partitions} />`}<//>
        ${
          lag?.uncertainRecords > 0 &&
          html`<p class="muted">
            Without a commit, all records of a partition count. A consumer that began at the end does not read those
            from before its start, and the node does not know where it began.
          </p>`
        }
      <//>`
    }
    <${Section} title="Members">
      <${Table} label="Members" columns=${MEMBER_COLUMNS} rows=${group.members} empty=${noMembers} />
    <//>
    <${Section} title="Last rebalances">
      <${Table}
        label="Rebalances"
        columns=${REBALANCE_COLUMNS}
        rows=${group.rebalances.toReversed()}
        empty=${noRebalances}
      />
    <//>
  `;
}

/** `firstUnreadOffset` passes over aborted records. With its marker, one of them is a lag of 2. */
const mayHaveRecord = ({ firstUnreadOffset, lag }) => firstUnreadOffset || lag.records > 1;

function Offsets({ group, rows }) {
  const readers = new Map(
    group.members.flatMap((member) => member.partitions.map((one) => [partitionKey(one), member])),
  );
  const reader = (one) => readers.get(partitionKey(one))?.clientId;
  const next = ({ topic, partition, committedOffset }) =>
    link(["topics", topic, "messages"], { from: "offset", at: committedOffset, partition });
  const change = (label, name, dialog, only) =>
    html`<${ChangeButton}
      kind="quiet"
      name="${name} ${partitionKey(only)}"
      offsets=${[only]}
      ...${{ label, dialog, group, only }}
    />`;
  const columns = [
    {
      title: "Topic",
      isId: true,
      value: partitionKey,
      show: ({ topic, isAbandoned }) =>
        html`<${Name} text=${topic} to=${["topics", topic]} /> <${Abandoned} isAbandoned=${isAbandoned} />`,
    },
    { title: "Partition", isNumber: true, value: (one) => one.partition },
    {
      title: "Read by",
      isMinor: true,
      value: (one) => reader(one) ?? "",
      show: (one) => reader(one) && html`<${Name} text=${reader(one)} />`,
    },
    {
      title: "Committed",
      isNumber: true,
      isMinor: true,
      value: (one) => one.committedOffset,
      show: (one) => one.committedOffset && html`<a href=${next(one)}>${count(one.committedOffset)}</a>`,
    },
    {
      title: "End",
      isNumber: true,
      isMinor: true,
      show: (one) => count(one.highWatermark),
    },
    { title: "Lag", isNumber: true, value: (one) => one.lag.records, show: (one) => lagInRecords(one.lag) },
    {
      title: "Lag in time",
      isNumber: true,
      isMinor: true,
      value: (one) => one.lag.ageMs,
      show: (one) => lagInTime(one.lag),
    },
    {
      isNumber: true,
      show: (only) => html`
        ${mayHaveRecord(only) && change("Skip one", "Skip one record of", SkipRecord, only)}${"\u2003"}
        ${change("Reset", "Reset", ResetOffsets, only)}
      `,
    },
  ];
  const empty = html`<${Empty} title="No topics">
    The group has no committed offsets, and subscribes to no topic. “Reset offsets” gives it a place in one.
  <//>`;
  return html`<${Table} label="Offsets" ...${{ columns, rows, empty }} />`;
}

/** A text whose random ids are cut to their first digits. The pointer shows all of it. */
const WithIds = ({ text }) =>
  html`<span title=${text}><${Name} text=${text.replace(/(-[0-9a-f]{8})[0-9a-f-]{24,}/g, "$1…")} /></span>`;

/** The columns of a member of a group, or a worker of a queue. */
export const CLIENT_COLUMNS = [
  {
    title: "Client",
    value: (one) => `${one.clientId} ${one.instanceId ?? ""} ${one.memberId}`,
    show: (one) =>
      html`<${Name} text=${one.clientId} />
        ${one.instanceId && html`<span title=${one.instanceId}><${Badge}>static<//></span>`}`,
  },
  {
    title: "Host",
    isMinor: true,
    value: (one) => one.clientHost,
    show: (one) => html`<span class="mono">${one.clientHost.replace(/^\//, "")}</span>`,
  },
  {
    title: "Member id",
    isMinor: true,
    show: (one) => html`<span class="mono muted"><${WithIds} text=${one.memberId} /></span>`,
  },
];

function assignment(member) {
  const [now, target] = [member.partitions, member.targetPartitions].map(partitionList);
  const tasks = member.tasks.map(
    (task) => `${visible(task.subtopologyId)}_${task.partition} (${words(task.role, "TASK_ROLE_")})`,
  );
  return html`
    ${now || html`<span class="muted absent">none</span>`}
    ${target && target !== now && html`<p class="muted">On its way to ${target}</p>`}
    ${tasks.length > 0 && html`<p class="muted">Tasks ${tasks.join(", ")}</p>`}
  `;
}

const MEMBER_COLUMNS = [...CLIENT_COLUMNS, { title: "Assignment", show: assignment }];

const REBALANCE_COLUMNS = [
  { title: "Began", show: (one) => html`<span class="unbroken">${time(one.startTimeMs)}</span>` },
  {
    title: "Reason",
    show: (one) => html`
      <${WithIds} text=${one.reason || words(one.cause)} />
      ${one.furtherCauses > 0 && html`<span class="muted"> and ${plural(one.furtherCauses, "further change")}</span>`}
      ${
        one.waitedFor &&
        html`<p class="muted">
          Waited ${duration(one.waitedMs)} for <${Name} text=${one.waitedClient || one.waitedFor} />
        </p>`
      }
    `,
  },
  {
    title: "Moved",
    isMinor: true,
    show: (one) =>
      html`<span title=${one.moves.map((move) => `${move.name} ${ranges(move.partitions)}`).join("; ")}>
        ${count(one.moved)}
      </span>`,
    isNumber: true,
  },
  {
    title: "Took",
    isNumber: true,
    show: (one) =>
      html`${one.isInProgress && html`<${Badge} tone="warning">in progress<//>`} ${duration(one.durationMs)}`,
  },
];
