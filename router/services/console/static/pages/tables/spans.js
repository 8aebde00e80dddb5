// Which time, and which index, a tab shows figures of.
import { useForm } from "../../forms.js";
import { html } from "../../lib.js";
import { clusterNow } from "../../session.js";
import { Select } from "../../ui.js";

/** By the seconds of a span: its name, and the seconds of one point. */
const SPANS = new Map([
  [3600, ["Last hour", 60]],
  [6 * 3600, ["Last 6 hours", 300]],
  [86_400, ["Last day", 900]],
  [7 * 86_400, ["Last week", 3600]],
]);

/** Return CloudWatch's members for a span that ends with the present period. One period begins at the minute `originS`. */
export function periodsOf(span, originS = 0) {
  const [, Period] = SPANS.get(span);
  const EndTime = originS + (Math.floor((clusterNow() / 1000 - originS) / Period) + 1) * Period;
  return { StartTime: EndTime - span, EndTime, Period };
}

/** Return `{span, index, fields}`. `index` is undefined for the table itself. */
export function useSpan(table) {
  const form = useForm({ span: 3600, index: "" });
  const names = (table.GlobalSecondaryIndexes ?? []).map(({ IndexName }) => IndexName);
  const fields = html`<div class="row fields">
    <${Select} label="Time" options=${[...SPANS].map(([seconds, [name]]) => [seconds, name])} ...${form.bind("span")} />
    ${names.length > 0 && html`<${Select} label="Figures of"
      options=${[["", "The table"], ...names.map((name) => [name, `Index ${name}`])]} ...${form.bind("index")} />`}
  </div>`;
  return { span: form.values.span, index: names.find((name) => name === form.values.index), fields };
}
