// Finds how much topics and partitions hold.

import { call, callEach, offsetsAt } from "./api.js";

/** Returns {start, end} of each of the partitions. Both are undefined where no leader answered. */
export async function offsetRanges(partitions, options) {
  const [starts, ends] = await Promise.all(
    ["EDGE_EARLIEST", "EDGE_LATEST"].map((edge) => offsetsAt(partitions, { edge }, options)),
  );
  return starts.map((start, at) => (start === undefined || ends[at] === undefined ? {} : { start, end: ends[at] }));
}

/**
 * Returns for each topic a list of the bytes of its partitions, each of its largest replica that answered.
 * Without `topics` it asks for all. It needs Describe on the cluster.
 */
export async function partitionSizes(topics, { signal }) {
  const { nodes } = await call("ClusterService/GetCluster", {}, { signal });
  const ask = ({ nodeId }) => call("ClusterService/ListLogDirs", { nodeId, topics }, { signal });
  const responses = await callEach(
    nodes.filter((node) => node.alive),
    ask,
  );
  const sizes = new Map();
  for (const { topic, partition, sizeBytes } of responses
    .flatMap((one) => one?.logDirs ?? [])
    .flatMap((one) => one.partitions)) {
    if (!sizes.has(topic)) sizes.set(topic, []);
    sizes.get(topic)[partition] = Math.max(sizes.get(topic)[partition] ?? 0, sizeBytes);
  }
  return sizes;
}
