// The part of the dialog "Publish" that has the node encode a key or a value with a schema of the registry.

import { get, post } from "../lib/api.js";
import { toBase64 } from "../lib/bytes.js";
import { sentence, visible } from "../lib/format.js";
import { useLoad } from "../lib/load.js";
import { html, useEffect, useRef, useState } from "../lib/preact.js";
import { findSchemas } from "../lib/schemas.js";
import { useSession } from "../lib/session.js";
import { Check, Field, useForm } from "../ui/change.js";
import { Notice } from "../ui/parts.js";

const RELOAD_MS = 60_000;
/** What `useEncoding` assumes of a part while `findSchemas` fails. */
const UNKNOWN_SCHEMAS = { isExpected: true, candidates: [] };

/** Returns {data, error} with the result of `findSchemas`. It stays, so that no other schema is used than was shown. */
export function useSchemas(topic) {
  const { hasRegistry } = useSession();
  const load = (options) => options.previous ?? findSchemas(topic, hasRegistry, options);
  const { data, error } = useLoad(load, [topic.topicId], RELOAD_MS);
  return { error, data: data ?? (error && { key: UNKNOWN_SCHEMAS, value: UNKNOWN_SCHEMAS }) };
}

/**
 * Returns the state of the encoding of a `part`, which is "key" or "value". It is offered if that part is expected to
 * have a schema. `encode(text)` returns the bytes in base64, and `options` are those of the command.
 */
export function useEncoding(topic, part, { isExpected: isOffered, candidates = [] } = {}) {
  const [form, bind] = useForm({ isWanted: true, candidate: "", subject: "", version: "", id: "", message: "" });
  const [refusal, setRefusal] = useState("");
  const ownSubject = `${topic}-${part}`;
  const isOn = isOffered && form.isWanted;
  const candidate = candidates.length === 1 ? candidates[0] : candidates.find((one) => one.label === form.candidate);
  const subject = form.subject || candidate?.subject;
  const id = form.id || (!subject && candidate?.id);
  const problem = !subject && !id && `Choose the ${part}'s schema, or turn its encoding off.`;

  const schemaId = async () => {
    if (id) return Number(id);
    const version = encodeURIComponent(form.version || "latest");
    return (await get(`subjects/${encodeURIComponent(subject)}/versions/${version}`)).id;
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
    [`${prefix}subject`]: !id && subject !== ownSubject && subject,
    [`${prefix}schema-version`]: !id && form.version,
    [`${prefix}schema-id`]: id,
    [`${prefix}message`]: form.message,
  };
  return { part, ownSubject, candidates, subject, id, isOffered, isOn, form, bind, problem, refusal, encode, options };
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
export function EncodingFields({
  encoding: { part, ownSubject, candidates, subject, id, isOffered, isOn, form, bind, refusal },
}) {
  if (!isOffered) return null;
  const hasId = Boolean(form.id);
  const labels = candidates.map(({ label }) => [label, visible(label)]);
  const menu = html`<${Field}
    label="Schema"
    choices=${candidates.length > 1 ? [["", "Choose one"], ...labels] : labels}
    disabled=${hasId || Boolean(form.subject)}
    ...${bind("candidate")}
    value=${candidates.length > 1 ? form.candidate : candidates[0]?.label}
  />`;
  const choice = html`
    ${candidates.some((one) => one.subject !== ownSubject) && menu}
    <details open=${!candidates.length}>
      <summary>Choose the ${part}'s schema</summary>
      <div class="fields" role="group" aria-label="Schema of the ${part}">
        <${Field} label="Subject" placeholder=${subject} disabled=${hasId} ...${bind("subject")} />
        <${Field}
          label="Version"
          type="number"
          min="1"
          placeholder="latest"
          disabled=${Boolean(id)}
          ...${bind("version")}
        />
        <${Field} label="Schema id" type="number" min="1" placeholder=${id || "by the subject"} ...${bind("id")} />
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
