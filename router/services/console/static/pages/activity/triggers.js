// Event source mappings and streaming destinations: how far behind each is, and what went wrong.
import { admin } from "../../api.js";
import { ago, count, duration, time } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../route.js";
import { Card, Loaded, Notice, Table, useLoad } from "../../ui.js";

const givenUp = ({ id, given_up: records }) => (records ? html`<a href=${href(["activity", "triggers"], { id })}>${count(records)}</a>` : "0");

const TRIGGERS = [
  { title: "Table", cell: ({ table_name: table }) => html`<a class="clip" href=${href(["tables", table])}>${table}</a>` },
  { title: "Target", cell: (trigger) => trigger.target },
  { title: "State", cell: (trigger) => trigger.state },
  { title: "Lag", isNumber: true, cell: (trigger) => (trigger.lag_s ? duration(trigger.lag_s) : "< 1 s") },
  { title: "Delivered", isNumber: true, cell: (trigger) => count(trigger.delivered) },
  { title: "Failures", isNumber: true, cell: (trigger) => count(trigger.failures) },
  { title: "Given up", isNumber: true, cell: givenUp },
  { title: "Filtered", isNumber: true, cell: (trigger) => count(trigger.filtered) },
  { title: "Waiting", isNumber: true, cell: (trigger) => count(trigger.waiting) },
  { title: "Last error", cell: (trigger) => (trigger.last_error ? `${ago(trigger.last_error_ms / 1000)}: ${trigger.last_error}` : "–") },
];
const GIVEN_UP = [
  { title: "When", cell: (batch) => time(batch.time_ms / 1000) },
  { title: "Records", isNumber: true, cell: (batch) => count(batch.records) },
  { title: "Shard", cell: (batch) => batch.shard_id },
  { title: "Sequence numbers", cell: (batch) => `${batch.first} to ${batch.last}` },
  { title: "Why", cell: (batch) => `${batch.condition} ${batch.error}` },
];

export function Triggers({ query: { id = "" } }) {
  const state = useLoad((options) => admin("DescribeTriggers", { id }, options), [id], { everyMs: 3000 });
  return html`<${Loaded} of=${state}>
    ${({ triggers, given_up: batches }) => html`
      <${Card} title="Triggers" actions=${id && html`<a href=${href(["activity", "triggers"])}>All triggers</a>`}>
        ${triggers.filter((each) => each.problem).map((each) => html`<${Notice} tone="warn">${each.table_name} to ${each.target}: ${each.problem}<//>`)}
        <${Table} label="Triggers" columns=${TRIGGERS} rows=${triggers} rowKey=${(trigger) => trigger.id} pageSize=${25} empty="No table has a trigger." />
      <//>
      ${id && html`<${Card} title="Given up">
        <${Table} label="Records that were given up" columns=${GIVEN_UP} rows=${batches} pageSize=${15} empty="None in the last 14 days." />
      <//>`}`}
  <//>`;
}
