// The dialog of a change: its fields, what it will do, and the command that does the same.

import { events } from "../lib/api.js";
import { sentence, visible, visibleName } from "../lib/format.js";
import { createContext, html, useContext, useEffect, useLayoutEffect, useRef, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Icon } from "./icons.js";
import { Command, Failure, Name, Notice } from "./parts.js";

const Close = createContext();

/** A button that opens the component `dialog`, and gives it the other properties. */
export function ChangeButton({ label, name, kind = "", icon, dialog, ...properties }) {
  const [isOpen, setOpen] = useState(false);
  const { readOnly } = useSession();
  const title = readOnly ? "This console is read-only: see odradek.http.api" : undefined;
  return html`
    <button
      type="button"
      class=${kind}
      aria-label=${name}
      disabled=${readOnly}
      title=${title}
      onClick=${() => setOpen(true)}
    >
      ${icon && html`<${Icon} name=${icon} />`}${label}
    </button>
    ${isOpen && html`<${Close.Provider} value=${() => setOpen(false)}><${dialog} ...${properties} /><//>`}
  `;
}

/**
 * `run()` makes the change, and returns a sentence on its result. With `destroys`, the user has to type that name
 * first. While there is a `problem`, the dialog shows it instead of the `effect` and the `warnings`.
 * While the node `isChecking` what was typed, the change cannot be made.
 * An error of `run` that `isShown` beside its field is not shown again.
 */
export function Change({ title, verb, effect, problem, warnings = [], isChecking, command, destroys, run, children }) {
  const dialog = useRef(null);
  const close = useContext(Close);
  const [typed, setTyped] = useState("");
  const [{ isRunning, error }, setState] = useState({});
  useEffect(() => dialog.current.showModal(), []);

  // A name with hidden characters is typed as it is shown.
  const isReady = !problem && !isChecking && (destroys === undefined || typed.trim() === visibleName(destroys));
  const submit = async (event) => {
    event.preventDefault();
    if (!isReady || isRunning) return;
    setState({ isRunning: true });
    try {
      const page = location.hash;
      const result = await run();
      dialog.current?.close();
      events.dispatchEvent(new CustomEvent("result", { detail: result }));
      // A change that leads to another page may have deleted what this one shows.
      if (location.hash === page) events.dispatchEvent(new Event("changed"));
    } catch (error) {
      setState(error.isShown ? {} : { error });
    }
  };
  return html`
    <dialog
      ref=${dialog}
      aria-label=${title}
      onClose=${close}
      onCancel=${(event) => isRunning && event.preventDefault()}
    >
      <form class="stack" onSubmit=${submit}>
        <h2>${title}</h2>
        ${children} ${!problem && warnings.map((one) => html`<${Notice} tone="warning">${visible(sentence(one))}<//>`)}
        <div class="effect stack ${destroys === undefined ? "" : "critical"}">
          ${problem ? html`<p class="muted">${problem}</p>` : html`<div>${effect}</div>`}
          ${
            !problem &&
            (command ? html`<${Command} text=${command} />` : html`<p class="muted">No command can express this.</p>`)
          }
        </div>
        ${
          destroys !== undefined &&
          html`<${Field}
            label=${html`Type “<${Name} text=${destroys} />” to confirm`}
            value=${typed}
            onInput=${(event) => setTyped(event.target.value)}
          />`
        }
        ${
          error &&
          html`<${Failure} error=${error}>
            ${
              ["unreachable", "deadline_exceeded"].includes(error.code) &&
              "The change may have been made: look before you repeat it."
            }
          <//>`
        }
        <div class="row">
          <button type="button" class="push" disabled=${isRunning} onClick=${() => dialog.current.close()}>
            Cancel
          </button>
          <button
            type="submit"
            class=${destroys === undefined ? "primary" : "destructive"}
            disabled=${!isReady}
            aria-busy=${isRunning}
          >
            ${verb}
          </button>
        </div>
      </form>
    </dialog>
  `;
}

/** For `run`: refuses the change if `what` is `now` no longer as the user has `seen` it. */
export function requireUnchanged(what, seen, now) {
  if (JSON.stringify(seen) !== JSON.stringify(now))
    throw new Error(`${what} has changed meanwhile, so nothing was done. Open this dialog again`);
}

/** An input with its label. `choices`, pairs of a value and its label, make it a menu, and `rows` a text area. */
export function Field({ label, hint, choices, ...input }) {
  const plain = { spellcheck: false, autocomplete: "off", autocapitalize: "off", ...input };
  const control = choices
    ? html`<select ...${input}>
        ${choices.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
      </select>`
    : html`<${input.rows ? "textarea" : "input"} ...${plain} />`;
  return html`<label class="field">
    <span>${label}${hint && html` <span class="muted">${hint}</span>`}</span>${control}
  </label>`;
}

export const Check = ({ label, checked, onInput }) => html`
  <label class="check"><input type="checkbox" checked=${checked} onInput=${onInput} />${label}</label>
`;

/**
 * Returns the values of a form, and `bind(name)`, which gives the properties that tie a Field or Check to one.
 * The form gets the `initial` values again when `id` changes.
 */
export function useForm(initial, id) {
  const [form, setForm] = useState(initial);
  useLayoutEffect(() => setForm(initial), [id]);
  const bind = (name) => {
    const property = typeof initial[name] === "boolean" ? "checked" : "value";
    return {
      [property]: form[name],
      onInput: (event) => setForm((old) => ({ ...old, [name]: event.target[property] })),
    };
  };
  return [form, bind];
}

/** Splits lines of NAME=VALUE into pairs. Returns undefined if a line has no name or no "=". */
export function pairs(text) {
  const found = text
    .split("\n")
    .filter((line) => line.trim())
    .map((line) => /^([^=]+)=(.*)$/s.exec(line)?.slice(1));
  return found.includes(undefined) ? undefined : found;
}
