// The login, with a password or an OAuth token of the cluster.

import { logIn } from "../lib/api.js";
import { toBase64 } from "../lib/bytes.js";
import { sentence, visible } from "../lib/format.js";
import { html, useState } from "../lib/preact.js";
import { Field, useForm } from "../ui/change.js";
import { Failure, Notice } from "../ui/parts.js";

/** What is shown in place of the console. */
export const Door = ({ children }) => html`
  <main class="door">
    <div class="card stack">
      <h1 class="brand"><img src="console/icon.svg" alt="" />Odradek</h1>
      ${children}
    </div>
  </main>
`;

export const Unconfirmed = () => html`
  <${Notice} tone="warning">The node has not confirmed your logout. Keep this page open: it keeps trying.<//>
`;

export function Login({ session: { logins, whyEnded, isLoggingOut }, onLogin }) {
  const [form, bind] = useForm({ name: "", password: "", token: "" });
  const [hasPassword, setHasPassword] = useState(logins.includes("password"));
  const [{ isRunning, error }, setState] = useState({});
  const submit = async (event) => {
    event.preventDefault();
    setState({ isRunning: true });
    try {
      await logIn(
        hasPassword ? `Basic ${toBase64(`${form.name.trim()}:${form.password}`)}` : `Bearer ${form.token.trim()}`,
      );
      onLogin();
    } catch (error) {
      setState({ error });
    }
  };
  return html`
    <${Door}>
      <form class="stack" onSubmit=${submit}>
        ${isLoggingOut && html`<${Unconfirmed} />`}
        <p class="muted">${whyEnded ? visible(sentence(whyEnded)) : "Log in as a user of this cluster."}</p>
        ${
          hasPassword
            ? html`<${Field} label="User name" autocomplete="username" required autofocus ...${bind("name")} />
                <${Field}
                  label="Password"
                  type="password"
                  autocomplete="current-password"
                  required
                  ...${bind("password")}
                />`
            : html`<${Field}
                label="OAuth token"
                type="password"
                pattern="\\s*[!-~]+\\s*"
                required
                ...${bind("token")}
              />`
        }
        ${error && html`<${Failure} error=${error} />`}
        <button type="submit" class="primary" aria-busy=${isRunning}>Log in</button>
        ${
          logins.length > 1 &&
          html`<button type="button" class="quiet" onClick=${() => setHasPassword(!hasPassword)}>
            Use a ${hasPassword ? "token" : "password"}
          </button>`
        }
      </form>
    <//>
  `;
}
