// Formats numbers, times and users' text for people. A value that is not known becomes a dash.

export const UNKNOWN = "–";

const whole = new Intl.NumberFormat("en-US");
const short = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const known = (format) => (value) => (value === undefined || value === null ? UNKNOWN : format(Number(value)));

export const count = known((value) => whole.format(value));
export const roughly = known((value) => compact.format(value));
export const plural = (number, noun) => `${count(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;
export const sum = (values) => values.reduce((total, value) => total + Number(value), 0);

export const size = known((bytes) => {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = bytes < 1000 ? 0 : Math.min(Math.floor(Math.log(bytes / 1000) / Math.log(1024)) + 1, units.length - 1);
  return `${short.format(bytes / 1024 ** power)} ${units[power]}`;
});

export const duration = known((ms) => {
  const units = [
    ["d", 86_400_000],
    ["h", 3_600_000],
    ["min", 60_000],
    ["s", 1000],
  ];
  const [name, length] = units.find(([, one]) => ms >= one) ?? ["ms", 1];
  const value = ms / length;
  return `${value >= 10 ? count(Math.round(value)) : Number(value.toPrecision(2))} ${name}`;
});

/** The local time, as 2026-01-31 08:00:00.000. A timestamp beyond the calendar stays a number. */
export function time(ms, withMilliseconds = false) {
  const date = new Date(Number(ms));
  if (Number(ms) < 0) return UNKNOWN;
  if (!(date.getFullYear() < 9999)) return String(ms);
  const local = new Date(date - date.getTimezoneOffset() * 60_000).toISOString();
  return local.slice(0, withMilliseconds ? 23 : 19).replace("T", " ");
}

/** Turns a name of an enum into words: ("GROUP_STATE_NOT_READY", "GROUP_STATE_") gives "not ready". */
export const words = (name, prefix = "") => String(name).replace(prefix, "").toLowerCase().replaceAll("_", " ");

/** Turns an error message of the node into a sentence. */
export const sentence = (text) =>
  text.replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1)).replace(/\.?$/, ".");

/** Control characters, and those that are invisible or reorder the text around them. Not the line feed. */
export const HIDDEN = /[\0-\x09\x0b-\x1f\x7f-\x9f\u061c\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

/** Writes hidden characters as escapes, so that two different names never look the same. */
export const visible = (text) =>
  visibleLines(text.replaceAll("\r", "\\r").replaceAll("\n", "\\n").replaceAll("\t", "\\t"));

/** Writes hidden characters as escapes, and also a blank at the start or the end of a name. */
export const visibleName = (text) =>
  visible(text).replace(/^\s|\s$/g, (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Writes hidden characters as escapes, except line breaks and tabs. */
export const visibleLines = (text) =>
  text.replace(HIDDEN, (one, at) => {
    if (one === "\t" || (one === "\r" && text[at + 1] === "\n")) return one;
    return `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });

/** Lists partitions by topic: "orders 0–2, 5; payments 1". */
export function partitionList(partitions) {
  const byTopic = Map.groupBy(partitions, (one) => one.topic);
  return [...byTopic]
    .map(([topic, some]) => `${visible(topic)} ${ranges(some.map((one) => one.partition))}`)
    .join("; ");
}

export function ranges(numbers) {
  const runs = [];
  for (const number of numbers.toSorted((a, b) => a - b)) {
    if (runs.at(-1)?.[1] === number - 1) runs.at(-1)[1] = number;
    else runs.push([number, number]);
  }
  return runs.map(([first, last]) => (first === last ? first : `${first}–${last}`)).join(", ");
}

export function hostAndPort({ host, port }) {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}
