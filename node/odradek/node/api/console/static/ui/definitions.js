// The button that saves the cluster's definitions as a file.

import { call, events } from "../lib/api.js";
import { download } from "../lib/bytes.js";
import { html, useState } from "../lib/preact.js";
import { Failure } from "./parts.js";

export function DownloadDefinitions() {
  const [{ isRunning, error }, setState] = useState({});
  const save = async () => {
    setState({ isRunning: true });
    try {
      const { content } = await call("ConfigService/ExportDefinitions", {});
      download("definitions.json", [content]);
      events.dispatchEvent(new CustomEvent("result", { detail: "The file has all that you may see, but no users." }));
      setState({});
    } catch (error) {
      setState({ error });
    }
  };
  return html`
    <button type="button" disabled=${isRunning} aria-busy=${isRunning} onClick=${save}>Download definitions</button>
    ${error && html`<${Failure} error=${error} />`}
  `;
}
