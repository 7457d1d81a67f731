// Loads the data of a component, and keeps it current.

import { events } from "./api.js";
import { useEffect, useState } from "./preact.js";

/** A load that is slow or has many items is repeated less often, so that many open tabs do not keep a node busy. */
const PAUSE_PER_LOAD_TIME = 4;
const PAUSE_MS_PER_ITEM = 5;
const PAUSE_MS_MAX = 60_000;
const RETRY_MS = 3000;

/**
 * Returns {data, error, isPartial} of `load({signal, show, previous})`. It loads anew when one of `keys` changes, and
 * again after each change by the user and every `everyMs`. `show(data)` shows a part during the first load.
 * After an error, `data` is what was loaded last. Until a load for new keys ends, the earlier data is `outdated`.
 */
export function useLoad(load, keys, everyMs = 5000) {
  const id = JSON.stringify(keys);
  const [state, setState] = useState({});
  useEffect(() => {
    let running, data;
    const start = async () => {
      running?.abort();
      const { signal } = (running = new AbortController());
      const update = (next) => signal.aborted || setState({ id, ...next });
      const show = (part) => data === undefined && update({ data: part, isPartial: true });
      while (!signal.aborted) {
        const began = performance.now();
        try {
          const loaded = await load({ signal, show, previous: data });
          if (!signal.aborted) update({ data: (data = loaded) });
          const [tookMs, items] = [performance.now() - began, loaded?.length ?? loaded?.size ?? 0];
          await pause(Math.max(everyMs, PAUSE_PER_LOAD_TIME * tookMs, PAUSE_MS_PER_ITEM * items), signal);
        } catch (error) {
          const isFinal = ["not_found", "permission_denied", "invalid_argument", "failed_precondition"].includes(
            error.code,
          );
          if (isFinal) data = undefined;
          update({ data, error });
          // Each denied call is a line in the audit log.
          await pause(error.code === "permission_denied" ? PAUSE_MS_MAX : RETRY_MS, signal);
        }
      }
    };
    start();
    events.addEventListener("changed", start);
    return () => {
      running.abort();
      events.removeEventListener("changed", start);
    };
  }, [id]);
  return state.id === id ? state : { outdated: state.data };
}

/** Waits for the time, and then until the tab is visible: a tab in the background costs the node nothing. */
export async function pause(ms, signal) {
  await new Promise((resolve) => setTimeout(resolve, Math.min(ms, PAUSE_MS_MAX)));
  while (document.hidden && !signal.aborted) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
