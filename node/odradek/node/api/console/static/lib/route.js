// Keeps the current page in the address, after the "#": #/topics/orders/messages?partition=2

import { useEffect, useState } from "./preact.js";

/** Returns the link to a page. Empty values of the query are left out. */
export function link(path, query = {}) {
  const search = new URLSearchParams(Object.entries(query).filter(([, value]) => (value ?? "") !== "")).toString();
  return `#/${path.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

export function go(path, query) {
  location.hash = link(path, query);
}

/** Returns {path, query} of the current page. */
export function useRoute() {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, path, search] = /^#?\/?([^?]*)\??(.*)$/.exec(hash);
  return { path: path.split("/").map(decoded), query: Object.fromEntries(new URLSearchParams(search)) };
}

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // typed by hand, with a lone %
  }
}
