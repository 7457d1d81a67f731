// Preact with its hooks, and `html`, which builds elements from a template string: html`<p>${text}</p>`.
// A string in ${...} always becomes text, never markup.

import { h } from "preact";
import htm from "../vendor/htm.js";

export { createContext, render } from "preact";
export * from "../vendor/hooks.js";
export const html = htm.bind(h);
