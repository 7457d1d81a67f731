// Loads and shows the lag of groups, which the node computes.

import { list } from "./api.js";
import { UNKNOWN, count, duration } from "./format.js";

export const partitionKey = ({ topic, partition }) => `${topic}/${partition}`;

export const listLags = (request, { signal }) => list("GroupService/ListGroupLags", "groups", request, { signal });

/** Returns a group's `lag`, and its `partitions`, each with its `topic` and `isAbandoned`. */
export async function loadLag(groupId, options) {
  const [group] = await listLags({ groupIds: [groupId], includePartitions: true, includeAges: true }, options);
  const partitions = (group?.topics ?? []).flatMap(({ topic, isAbandoned, partitions }) =>
    partitions.map((one) => ({ ...one, topic, isAbandoned })),
  );
  return { lag: group?.lag, partitions };
}

export const lagInRecords = (lag) => bounded(lag, lag?.records, lag?.uncertainRecords > 0, count);
export const lagInTime = (lag) => bounded(lag, lag?.ageMs, lag?.ageMs > Number(lag?.certainAgeMs ?? 0), duration);

function bounded(lag, value, isUpperBound, format) {
  if (value === undefined) return UNKNOWN;
  if (!lag.unknownPartitions) return `${isUpperBound ? "up to " : ""}${format(value)}`;
  return value > 0 && !isUpperBound ? `at least ${format(value)}` : UNKNOWN;
}
