// Writes the `odradek` commands that the console shows. Users' text in them is one word, whatever it contains.

import { HIDDEN } from "./format.js";

/** Quotes a word for bash and zsh. Backslashes stand outside the quotes, inside which fish would interpret them. */
function quote(word) {
  if (/^[\w@%+:,./-][\w@%+=:,./-]*$/.test(word)) return word;
  const octal = (text) => Array.from(new TextEncoder().encode(text), (one) => `\\${one.toString(8).padStart(3, "0")}`);
  const inside = word.replace(/['\\]/g, "'\\$&'").replace(HIDDEN, (one) => `'$'${octal(one).join("")}''`);
  return `'${inside}'`;
}

/**
 * Returns the command for this cluster and user, or undefined if a shell cannot pass one of its words.
 * `options` has a value for each name: true for a flag, a list to repeat it, and undefined or "" to leave it out.
 * `input` is the text for stdin.
 */
export function command(session, verb, names, options = {}, input = undefined) {
  const flags = flagsOf({ ...options, ...clusterOptions(session) });
  const words = names.some((name) => name.startsWith("-")) ? [...flags, "--", ...names] : [...names, ...flags];
  if ([...words, input].some((word) => word?.includes("\0"))) return undefined;
  return `${input === undefined ? "" : `printf %s ${quote(input)} | `}odradek ${verb} ${words.map(quote).join(" ")}`;
}

/** Makes a command that the node has written name this cluster, so that it does not go to that of a profile. */
export function forCluster(session, text) {
  return text.replace("odradek", () => ["odradek", ...flagsOf(clusterOptions(session)).map(quote)].join(" "));
}

export const helloCommand = (session, topic) => `echo hello | ${command(session, "produce", [topic])}`;

const clusterOptions = ({ grpcAddress, grpcTls, logins, principal }) => ({
  "-s": grpcAddress,
  "--tls": grpcTls,
  "--no-tls": !grpcTls && logins.length > 0,
  "--username": logins.includes("password") && principal.replace(/^User:/, ""),
});

const flagsOf = (options) =>
  Object.entries(options).flatMap(([name, values]) =>
    [values].flat().flatMap((value) => {
      if (value === true) return [name];
      if (value === undefined || value === false || value === "") return [];
      return String(value).startsWith("-") ? [`${name}=${value}`] : [name, String(value)];
    }),
  );
