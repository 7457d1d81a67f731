// Converts the bytes of keys, values and headers, which the API has in base64.

export function fromBase64(base64) {
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < binary.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

/** Encodes a text as UTF-8, in base64. */
export const toBase64 = (text) =>
  btoa(Array.from(new TextEncoder().encode(text), (one) => String.fromCharCode(one)).join(""));

/** Returns the text of the bytes, or undefined if they are no UTF-8. Bytes that were cut may end inside a character. */
export function utf8(bytes, isCut = false) {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
  } catch {
    return undefined;
  }
}

/** Returns the text of the bytes, or undefined if they are no UTF-8 or have control characters, as Avro has. */
export function readable(bytes, isCut) {
  const text = utf8(bytes, isCut);
  return /[\0-\x08\x0b\x0c\x0e-\x1a\x1c-\x1f]/.test(text) ? undefined : text;
}

export const hex = (bytes) => Array.from(bytes, (one) => one.toString(16).padStart(2, "0")).join(" ");

/** Formats bytes in lines of 16, each with its position and its ASCII characters. */
export function hexDump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const some = bytes.subarray(at, at + 16);
    const letters = String.fromCharCode(...some.map((one) => (one >= 32 && one < 127 ? one : 46)));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex(some).padEnd(47)}  ${letters}`);
  }
  return lines.join("\n");
}

/** Lets the browser save a file. Its type keeps the browser from showing it as a page. */
export function download(name, parts) {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
