// Which time, and which index, a tab shows figures of.
import { useForm } from "../../forms.js";
import { html } from "../../lib.js";
import { periodsUntilNow } from "../../periods.js";
import { Select } from "../../ui.js";

/** By the seconds of a span: its name, and the seconds of one point. */
const SPANS = new Map([
  [3600, ["Last hour", 60]],
  [6 * 3600, ["Last 6 hours", 300]],
  [86_400, ["Last day", 900]],
  [7 * 86_400, ["Last week", 3600]],
]);

/** Return `periodsUntilNow` for a span, and for `beforeS` seconds before it. */
export function periodsOf(span, originS = 0, beforeS = 0) {
  const [, period] = SPANS.get(span);
  return periodsUntilNow(Math.ceil((span + beforeS) / period), period, originS);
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
