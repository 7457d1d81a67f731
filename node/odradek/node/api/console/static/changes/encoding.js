// The part of the dialog "Publish" that has the node encode a key or a value with a schema of the registry.

import { get, post } from "../lib/api.js";
import { toBase64 } from "../lib/bytes.js";
import { sentence, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { useSession } from "../lib/session.js";
import { Check, Field, useForm } from "../ui/change.js";
import { Notice } from "../ui/parts.js";

const RELOAD_MS = 60_000;

/** Returns {data, error} with the subjects whose names begin as those of the topic do. */
export function useSubjects(topic) {
  const { hasRegistry } = useSession();
  const path = `subjects?subjectPrefix=${encodeURIComponent(`${topic}-`)}`;
  return useLoad((options) => (hasRegistry ? get(path, options) : []), [topic], RELOAD_MS);
}

/**
 * Returns the state of the encoding of a `part`, which is "key" or "value". It is offered if the topic has a subject
 * for that part. `encode(text)` returns the bytes in base64, and `options` are those of the command.
 */
export function useEncoding(topic, part, subjects = []) {
  const ownSubject = `${topic}-${part}`;
  const [form, bind] = useForm({ isWanted: true, subject: "", version: "", id: "", message: "" });
  const [refusal, setRefusal] = useState("");
  const isOffered = subjects.includes(ownSubject);
  const isOn = isOffered && form.isWanted;

  const schemaId = async () => {
    if (form.id) return Number(form.id);
    const subject = encodeURIComponent(form.subject || ownSubject);
    return (await get(`subjects/${subject}/versions/${encodeURIComponent(form.version || "latest")}`)).id;
  };
  const encode = async (text) => {
    setRefusal("");
    if (!isOn) return toBase64(text);
    try {
      const request = { topic, part, schemaId: await schemaId(), message: form.message, text: toBase64(text) };
      const { data, error } = await post("console/encode", request, { field: "data" });
      if (error) throw new Error(error);
      return data;
    } catch (error) {
      setRefusal(`The ${part} was not encoded, and nothing was published. ${sentence(error.message)}`);
      throw Object.assign(error, { isShown: true });
    }
  };
  const prefix = part === "key" ? "--key-" : "--";
  const options = {
    [`${prefix}subject`]: !form.id && form.subject,
    [`${prefix}schema-version`]: !form.id && form.version,
    [`${prefix}schema-id`]: form.id,
    [`${prefix}message`]: form.message,
  };
  return { part, ownSubject, isOffered, isOn, form, bind, refusal, encode, options };
}

/** Returns the options of `odradek produce` for the encodings that are in use. */
export function encodeOptions(encodings) {
  const flag = encodings.length === 2 ? { "--encode": true } : { "--encode-only": encodings[0]?.part };
  return Object.assign(flag, ...encodings.map((one) => one.options));
}

/** The dialog may be scrolled down to its buttons, so a refusal brings itself into view. */
function Refusal({ text }) {
  const box = useRef(null);
  useEffect(() => void box.current.scrollIntoView({ block: "nearest" }), [text]);
  return html`<div ref=${box}><${Notice} tone="critical">${visible(text)}<//></div>`;
}

/** The refusal and the choice of a schema, which stand below the field of the key or the value. */
export function EncodingFields({ encoding: { part, ownSubject, isOffered, isOn, form, bind, refusal } }) {
  if (!isOffered) return null;
  const hasId = Boolean(form.id);
  const choice = html`
    <details>
      <summary>Choose the ${part}'s schema</summary>
      <div class="fields" role="group" aria-label="Schema of the ${part}">
        <${Field} label="Subject" placeholder=${ownSubject} disabled=${hasId} ...${bind("subject")} />
        <${Field} label="Version" type="number" min="1" placeholder="latest" disabled=${hasId} ...${bind("version")} />
        <${Field} label="Schema id" type="number" min="1" placeholder="by the subject" ...${bind("id")} />
        <${Field} label="Protobuf message" placeholder="by @type or the fields" ...${bind("message")} />
      </div>
    </details>
  `;
  return html`
    ${isOn && refusal && html`<${Refusal} text=${refusal} />`}
    <${Check} label="Encode the ${part} from JSON with its schema" ...${bind("isWanted")} />
    ${isOn && choice}
  `;
}
