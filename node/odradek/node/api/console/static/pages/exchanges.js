// The list of AMQP's exchanges, with a row for each binding.

import { list } from "../lib/api.js";
import { useLoad } from "../lib/load.js";
import { html } from "../lib/preact.js";
import { Empty, Loaded, Name, Page } from "../ui/parts.js";
import { Table } from "../ui/table.js";

const FLAGS = { durable: "durable", exclusive: "exclusive", autoDelete: "auto-delete", internal: "internal" };
export const flagsOf = (declared) => Object.keys(FLAGS).flatMap((field) => (declared[field] ? [FLAGS[field]] : []));

const text = (title, value, isMinor) => ({
  title,
  isMinor,
  value: (row) => value(row) ?? "",
  show: (row) => (value(row) ? html`<${Name} text=${value(row)} />` : undefined),
});
const unlessEmpty = (json) => (json === "{}" ? "" : json);
const EXCHANGE = text("Exchange", (row) => row.exchange);
const KEY = text("Routing key", (row) => (row.weight > 0 ? `weight ${row.routingKey}` : row.routingKey));
const ARGUMENTS = text("Binding arguments", (row) => unlessEmpty(row.arguments), true);

function destination({ queue, topic, destination }) {
  if (queue) return html`queue <${Name} text=${queue} to=${["queues", queue]} />`;
  if (topic) return html`topic <${Name} text=${topic} to=${["topics", topic]} />`;
  return destination && html`exchange <${Name} text=${destination} />`;
}

const COLUMNS = [
  EXCHANGE,
  text("Virtual host", ({ of }) => of.virtualHost, true),
  text(
    "Type",
    ({ of }) =>
      [of.type, ...flagsOf(of), unlessEmpty(of.arguments), of.policy && `policy ${of.policy}`]
        .filter(Boolean)
        .join(", "),
    true,
  ),
  KEY,
  { title: "To", value: (row) => row.queue || row.topic || row.destination || "", show: destination },
  ARGUMENTS,
];

export function Exchanges() {
  const state = useLoad((options) => list("QueueService/ListExchanges", "exchanges", {}, options), []);
  const empty = html`<${Empty} title="No exchanges">
    AMQP clients declare them. One is listed for users who may describe its name as a topic.
  <//>`;
  const table = (exchanges) => {
    // An exchange without bindings can continue with them on the next page of the list.
    const rows = exchanges
      .filter((of, at) => of.bindings.length > 0 || exchanges[at + 1]?.resource !== of.resource)
      .flatMap((of) => (of.bindings.length > 0 ? of.bindings : [{ exchange: of.name }]).map((one) => ({ ...one, of })));
    return html`<${Table} label="Exchanges" columns=${COLUMNS} isSearchable ...${{ rows, empty }} />`;
  };
  return html`<${Page} title="AMQP exchanges" parent="Queues"><${Loaded} state=${state}>${table}<//><//>`;
}

/** `rows` are the AmqpBindings of one queue. */
export function Bindings({ rows }) {
  const empty = html`<${Empty} title="No bindings">Only the default exchange reaches this queue, by its name.<//>`;
  return html`<${Table} label="Bindings" columns=${[EXCHANGE, KEY, ARGUMENTS]} ...${{ rows, empty }} />`;
}
