// Parses JSON for display. JSON.parse would change it: it rounds long numbers, and drops and reorders keys.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]]|[^\s,:{}[\]]+/g;

/** Returns a tree of {key, text, children}, in which `key` and `text` are as written; undefined for other text. */
export function parseJson(text) {
  try {
    if (!/^\s*[{[]/.test(text) || !JSON.parse(text)) return undefined;
  } catch {
    return undefined;
  }
  const open = [{ children: [] }];
  let key;
  for (const [token] of text.matchAll(TOKEN)) {
    const parent = open.at(-1);
    if (token === "}" || token === "]") {
      open.pop();
    } else if (parent.text === "{" && key === undefined) {
      key = token;
    } else {
      const node = { key, text: token, children: token === "{" || token === "[" ? [] : undefined };
      parent.children.push(node);
      if (node.children) open.push(node);
      key = undefined;
    }
  }
  return open[0].children[0];
}
