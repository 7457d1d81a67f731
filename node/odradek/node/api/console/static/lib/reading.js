// Reads the records of a topic for the Messages page, with repeated calls of ReadRecords: pages, searches and the tail.

import { READ_UNCOMMITTED, call, events } from "./api.js";
import { DECODED_BYTES_MAX, schemaIdOf } from "./decoding.js";
import { pause } from "./load.js";
import { useEffect, useRef, useState } from "./preact.js";

export const PAGE_RECORDS = 50;
/** The list has keys, values and headers up to this length. A row that is opened loads more. */
const LIST_FIELD_BYTES = 1024;
/** The same for a topic with schemas, because only whole values can be decoded. */
const DECODED_FIELD_BYTES = 32 * 1024;
/** A tail that has more than this begins again with the newest page, so that the list is bounded and has no gap. */
const TAIL_RECORDS_MAX = 250;
/** Short, because a browser has only six connections to a node for all its tabs. */
const TAIL_WAIT_MS = 1000;
const TAIL_PAUSE_MS = 500;
const RETRY_MS = 2000;

export const isCommitted = ({ transaction }) => /_(COMMITTED|UNSPECIFIED)$/.test(transaction);
const isCutWithSchema = ({ isCut, record }) => isCut && [record.key, record.value].some(schemaIdOf);

/**
 * Reads a page for `request`, a ReadRecordsRequest. While `isLive`, a backward read also gets the new records.
 * Returns the `items`, the progress, and the functions `more`, `stop` and `restart`.
 */
export function useReading(request, isLive) {
  const [round, setRound] = useState(0);
  const [, redraw] = useState();
  const current = useRef(null);
  const id = JSON.stringify([request, round]);
  if (current.current?.id !== id) current.current = { id, items: [], unread: [], scanned: 0, isBusy: true };
  const reading = current.current;
  const update = (changes) => redraw({ ...Object.assign(reading, changes) });
  const restart = () => setRound((one) => one + 1);
  const read = async (fields, signal) => {
    while (true) {
      try {
        const page = await call(
          "RecordService/ReadRecords",
          { ...request, maxFieldBytes: reading.fieldBytes ?? LIST_FIELD_BYTES, ...fields },
          { signal },
        );
        reading.quotaMs = undefined;
        if (reading.fieldBytes || !page.records.some(isCutWithSchema)) return page;
        reading.fieldBytes = DECODED_FIELD_BYTES;
      } catch (error) {
        if (error.reason !== "THROTTLING_QUOTA_EXCEEDED") throw error;
        update({ quotaMs: error.retryDelayMs });
        await pause(RETRY_MS, signal);
      }
    }
  };

  const more = async () => {
    const { signal } = (reading.paging = new AbortController());
    update({ isBusy: true, error: undefined });
    try {
      let missing = PAGE_RECORDS;
      do {
        const page = await read({ pageToken: reading.token, limit: missing }, signal);
        missing -= page.records.length;
        update({
          items: [...reading.items, ...page.records],
          token: page.nextPageToken,
          tailToken: reading.tailToken ?? page.reversePageToken,
          remaining: Number(page.remainingOffsets),
          scanned: reading.scanned + Number(page.scannedOffsets),
          unread: page.unread,
        });
      } while (missing > 0 && reading.remaining > 0);
      update({ isBusy: false });
    } catch (error) {
      update({ isBusy: false, error: signal.aborted ? undefined : error });
    }
  };
  useEffect(() => {
    more();
    return () => reading.paging.abort();
  }, [id]);
  useEffect(() => {
    events.addEventListener("changed", restart);
    return () => events.removeEventListener("changed", restart);
  }, []);

  const tail = async (signal) => {
    while (!signal.aborted) {
      try {
        const page = await read(
          { backward: false, pageToken: reading.tailToken, waitMs: TAIL_WAIT_MS, limit: TAIL_RECORDS_MAX },
          signal,
        );
        const isBehind = !request.filter && page.remainingOffsets > TAIL_RECORDS_MAX;
        // The page lacks the older records of a partition that could not be read then.
        const isRecovered = reading.unread.length > page.unread.length;
        const items = withOutcomes([...page.records.reverse(), ...reading.items]);
        if (isBehind || isRecovered || (page.records.length && items.length > TAIL_RECORDS_MAX))
          return pause(TAIL_WAIT_MS, signal).then(() => signal.aborted || restart());
        update({ items, tailToken: page.nextPageToken, tailUnread: page.unread, tailError: undefined });
        await pause(TAIL_PAUSE_MS, signal);
      } catch (error) {
        if (!signal.aborted) update({ tailError: error });
        await pause(RETRY_MS, signal);
      }
    }
  };
  const tails = isLive && reading.tailToken !== undefined;
  useEffect(() => {
    const tailing = new AbortController();
    if (tails) tail(tailing.signal);
    return () => tailing.abort();
  }, [id, tails]);

  return {
    ...reading,
    unread: reading.unread.length || !tails ? reading.unread : (reading.tailUnread ?? []),
    error: reading.error ?? (tails ? reading.tailError : undefined),
    more,
    restart,
    stop: () => reading.paging.abort(),
  };
}

/** Marks the open records of a list, newest first, with the outcome that a later marker in the list has. */
function withOutcomes(items) {
  const outcomes = {
    RECORD_KIND_COMMIT_MARKER: "RECORD_OUTCOME_COMMITTED",
    RECORD_KIND_ABORT_MARKER: "RECORD_OUTCOME_ABORTED",
  };
  const next = new Map();
  return items.map((item) => {
    const producer = `${item.partition}/${item.producerId}`;
    if (item.kind in outcomes) next.set(producer, outcomes[item.kind]);
    return item.transaction === "RECORD_OUTCOME_OPEN" && next.has(producer)
      ? { ...item, transaction: next.get(producer) }
      : item;
  });
}

/**
 * Returns the record at an offset with its outcome, or undefined if the partition has none there.
 * `maxFieldBytes` 0 cuts nothing.
 */
export async function readOne(topic, partition, offset, maxFieldBytes, options) {
  const everything = { includeMarkers: true, isolationLevel: READ_UNCOMMITTED };
  const request = { topic, partitions: [partition], start: { offset }, limit: 1, maxFieldBytes, ...everything };
  while (true) {
    const page = await call("RecordService/ReadRecords", request, options);
    if (page.unread.length) throw new Error(page.unread[0].error.message);
    if (maxFieldBytes < DECODED_BYTES_MAX && page.records.some(isCutWithSchema))
      return readOne(topic, partition, offset, DECODED_BYTES_MAX, options);
    if (page.records.length || page.remainingOffsets === "0")
      return page.records.find((one) => one.record.offset === offset);
    request.pageToken = page.nextPageToken;
  }
}
