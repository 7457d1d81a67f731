// Preact with its hooks, and `html`, which builds elements from a template string: html`<p>${text}</p>`.
// A string in ${...} always becomes text, never markup.

import { h } from "preact";
import htm from "../vendor/htm.js";

export { createContext, render } from "preact";
export * from "../vendor/hooks.js";

const isContent = (child, at, all) => child !== " " || (at > 0 && at < all.length - 1);
const build = htm.bind((type, properties, ...children) => h(type, properties, ...children.filter(isContent)));
const spaced = new WeakMap();

const unwrapped = (source) => source.replace(/^\n\s*|\n\s*$/g, "").replace(/\n\s*/g, " ");

/** As in HTML, a line break is a space. htm alone would drop it, and join the words of a long sentence. */
export function html(strings, ...values) {
  if (!spaced.has(strings)) spaced.set(strings, unwrapped(strings.join("\0")).split("\0"));
  return build(spaced.get(strings), ...values);
}
