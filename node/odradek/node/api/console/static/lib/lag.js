// Finds how far a group is behind.

import { list } from "./api.js";
import { UNKNOWN, count, duration, sum } from "./format.js";
import { offsetRanges } from "./sizes.js";

export const partitionKey = ({ topic, partition }) => `${topic}/${partition}`;

/**
 * Returns {topic, partition, offset, end, lag, lagMs} for each partition in which a group has an offset or a reader.
 * What is not known is undefined. Without a committed offset, the lag is known only in an empty partition.
 */
export async function loadOffsets({ groupId, members }, { signal }) {
  const offsets = await list("GroupService/ListGroupOffsets", "offsets", { groupId, includeLagMs: true }, { signal });
  const committed = offsets.map((one) => {
    const end = one.highWatermark < 0 ? undefined : Number(one.highWatermark);
    return { ...one, end, lag: end === undefined ? undefined : Math.max(0, end - one.offset) };
  });
  const known = new Set(offsets.map(partitionKey));
  const others = members.flatMap((member) => member.partitions).filter((one) => !known.has(partitionKey(one)));
  const uncommitted = (await offsetRanges(others, { signal })).map(({ start, end }, at) => {
    const lag = end !== undefined && start === end ? 0 : undefined;
    return { ...others[at], end, lag, lagMs: lag };
  });
  return [...committed, ...uncommitted].sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
}

/** The lag of all partitions, as texts. It has "at least" before it if that of some partitions is not known. */
export function totalLag(offsets = []) {
  const total = (field, format) => {
    const values = offsets.map((one) => one[field]).filter((one) => one !== undefined);
    return values.length ? `${values.length < offsets.length ? "at least " : ""}${format(values)}` : UNKNOWN;
  };
  return {
    records: total("lag", (values) => count(sum(values))),
    time: total("lagMs", (values) => duration(values.reduce((a, b) => Math.max(a, b)))),
  };
}
