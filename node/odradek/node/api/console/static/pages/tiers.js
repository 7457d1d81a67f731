// The tiered storage of a topic: the size of each tier, waiting uploads and lost records.

import { UNKNOWN, count, duration, size, sum, visible } from "../lib/format.js";
import { html } from "../lib/preact.js";
import { Badge, Figures, Notice, Section } from "../ui/parts.js";
import { Table } from "../ui/table.js";

/** That of `doctor/tier_rules`. */
const LONG_WAIT_MS = 15 * 60_000;

const total = (partitions, field) =>
  partitions.every((one) => one.tiers[field] !== undefined)
    ? sum(partitions.map((one) => one.tiers[field]))
    : undefined;
const waitsLong = ({ tiers }) => tiers.waitingMs > LONG_WAIT_MS;

export const remoteSize = (partitions) => partitions?.length > 0 && `${size(total(partitions, "remoteBytes"))} in the store`;

export function TierTrouble({ partitions = [] }) {
  if (partitions.some((one) => one.tiers.unreadable.length)) return html`<${Badge} tone="critical">records lost<//>`;
  if (partitions.some((one) => one.tiers.uploadError)) return html`<${Badge} tone="warning">uploads fail<//>`;
  return partitions.some(waitsLong) && html`<${Badge} tone="warning">uploads wait<//>`;
}

export function Tiers({ partitions = [] }) {
  if (!partitions.length) return null;
  const figures = [
    ["In the store", size(total(partitions, "remoteBytes"))],
    ["On the leaders' disks", size(total(partitions, "localBytes"))],
    ["Waiting for upload", size(total(partitions, "waitingBytes")), partitions.some(waitsLong) && "warning"],
  ];
  const columns = partitions.some(problems) ? [...COLUMNS, { title: "Problem", show: problems }] : COLUMNS;
  return html`
    <${Section} title="Tiered storage">
      ${
        partitions[0].tiers.freesNoDisk &&
        html`<${Notice}>No local retention is below the total one, so uploads free no disk space.<//>`
      }
      <${Figures} figures=${figures} />
      <${Table} label="Tiers" columns=${columns} rows=${partitions} />
    <//>
  `;
}

function problems({ tiers }) {
  const found = tiers.unreadable.map(
    (one) => `Offsets ${count(one.startOffset)} to ${count(one.endOffset - 1)} are lost.`,
  );
  if (tiers.transactionOffset !== undefined) {
    found.push(`A transaction is open since offset ${count(tiers.transactionOffset)}.`);
  } else if (tiers.uploadError) {
    found.push(`The last upload failed: ${visible(tiers.uploadError)}`);
  }
  return found.join(" ") || undefined;
}

const number = (title, field, format, isMinor) => ({
  title,
  isMinor,
  isNumber: true,
  value: (one) => one.tiers[field],
  show: (one) => format(one.tiers[field]),
});
const COLUMNS = [
  { title: "Partition", value: (one) => one.partition },
  number("In the store", "remoteBytes", size),
  number("Objects", "objectCount", count, true),
  number("First local offset", "localStartOffset", count, true),
  number("Local", "localBytes", size),
  number("Waiting", "waitingBytes", size),
  number("Oldest", "waitingMs", (ms) => (ms > 0 ? duration(ms) : UNKNOWN), true),
];
