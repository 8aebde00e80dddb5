// The form of a Scan or Query, with the expressions and the code that it leads to.
import { rowsOf } from "../../forms.js";
import { html, useId } from "../../lib.js";
import { Card, Checkbox, Select, TextField } from "../../ui.js";
import { CallCode } from "./call.js";
import { OPERATORS, likelierType, pathOf, sortKeyOperators } from "./logic/requests.js";
import { TYPE_NAMES, indexesOf, keysOf, preview } from "./logic/values.js";

const FILTER_TYPES = ["S", "N", "B", "BOOL", "NULL"].map((type) => [type, TYPE_NAMES[type]]);
const PAGE_SIZES = [25, 50, 100, 300].map((size) => [size, String(size)]);
const BLANK = { operator: "=", value: "", upper: "" };

const indexOf = (table, name) => indexesOf(table).find((each) => each.IndexName === name);
const keysIn = (table, index) => keysOf(table, indexOf(table, index));
const operatorOptions = (names) => names.map((name) => [name, OPERATORS[name].label]);

export function blankRead(table, index) {
  return {
    operation: "Scan",
    index: indexOf(table, index) ? index : "",
    keys: keysIn(table, index).map(() => BLANK),
    filters: [],
    limit: 25,
  };
}

/** Return the key conditions for another index. Those on a key that both have stay. */
function keysFor(table, index, values) {
  const before = keysIn(table, values.index);
  const placeOf = ({ name, role }) => before.findIndex((key) => key.name === name && key.role === role);
  return keysIn(table, index).map((key) => values.keys[placeOf(key)] ?? BLANK);
}

function Operands({ row, label, type }) {
  const { values } = OPERATORS[row.values.operator];
  if (type === "NULL" || !values) return null;
  if (type === "BOOL") return html`<${Select} label=${label} options=${["true", "false"]} ...${row.bind("truth")} />`;
  const placeholder = { S: "text", N: "number", B: "base64, or de ad be ef" }[type];
  return html`<div class="grow"><${TextField} label=${label} placeholder=${placeholder} dir="auto"
    ...${row.bind("value")} /></div>
    ${values === 2 && html`<div class="grow"><${TextField} label="and" placeholder=${placeholder} dir="auto"
      ...${row.bind("upper")} /></div>`}`;
}

function KeyConditions({ form, keys }) {
  return html`<div class="row fields">
    ${rowsOf(form, "keys").map((row, place) => {
      const { name, type, role } = keys[place];
      return html`${role === "RANGE" &&
        html`<${Select} label="Sort key is" options=${operatorOptions(sortKeyOperators(type))}
        ...${row.bind("operator")} />`}
        <${Operands} row=${row} type=${type} label=${`${name} (${role === "HASH" ? "partition" : "sort"} key)`} />`;
    })}
  </div>`;
}

function Filter({ row, place, list }) {
  const likelier = likelierType(row.values);
  const takeLikelier = () => row.set({ type: likelier, truth: String(!/^false$/i.test(row.values.value)) });
  return html`<div class="row fields" role="group" aria-label=${`Filter ${place + 1}`}>
    <div class="grow"><${TextField} label="Attribute" list=${list} placeholder="name, or address.lines[0]"
      ...${row.bind("path")} /></div>
    <${Select} label="Condition" options=${operatorOptions(Object.keys(OPERATORS))} ...${row.bind("operator")} />
    ${OPERATORS[row.values.operator].values > 0 &&
      html`<${Select} label="Type" options=${FILTER_TYPES} ...${row.bind("type")} />`}
    <${Operands} row=${row} type=${row.values.type} label="Value" />
    <button type="button" onClick=${row.remove}>Remove</button>
  </div>
  ${likelier && html`<div class="row" role="status">
    <small class="muted">Filter ${place + 1} compares text, which equals no ${TYPE_NAMES[likelier]}.</small>
    <button type="button" class="small" onClick=${takeLikelier}>Compare as ${TYPE_NAMES[likelier]}</button>
  </div>`}`;
}

function Expressions({ request }) {
  const meanings = [
    ...Object.entries(request.ExpressionAttributeNames ?? {}),
    ...Object.entries(request.ExpressionAttributeValues ?? {}).map(([name, value]) => [name, preview(value, 40, true)]),
  ];
  const lines = [
    ["Key condition", request.KeyConditionExpression],
    ["Filter", request.FilterExpression],
  ].filter(([, text]) => text);
  return (
    lines.length > 0 &&
    html`<dl class="expressions">
    ${lines.map(([name, text]) => html`<dt>${name}</dt><dd class="mono">${text}</dd>`)}
    <dt>Placeholders</dt>
    <dd class="mono row">${meanings.map(([name, meaning]) => html`<span><span
      class="muted">${name}</span> <bdi>${meaning}</bdi></span>`)}</dd>
  </dl>`
  );
}

/** `call` is the attempt to build a call from `form`. `attributes` are names to offer. */
export function Builder({ table, form, call, attributes, onRun, children }) {
  const list = useId();
  const { operation, index, filters } = form.values;
  const chosen = indexOf(table, index);
  const sources = [["", "The table"], ...indexesOf(table).map(({ IndexName }) => [IndexName, `Index ${IndexName}`])];
  const run = (event) => {
    event.preventDefault();
    onRun();
  };
  return html`<${Card}>
    <form class="stack" onSubmit=${run}>
      <div class="row fields">
        <${Select} label="Operation" options=${["Scan", "Query"]} ...${form.bind("operation")} />
        <${Select} label="Read from" options=${sources} value=${index}
          onChange=${(name) => form.set({ index: name, keys: keysFor(table, name, form.values) })} />
        <${Select} label="Page size" options=${PAGE_SIZES} ...${form.bind("limit")} />
        ${!table.GlobalSecondaryIndexes?.includes(chosen) &&
          html`<${Checkbox} label="Strongly consistent" ...${form.bind("consistent")} />`}
        ${operation === "Query" && html`<${Checkbox} label="Descending" ...${form.bind("descending")} />`}
        <div class="row push">
          <button type="button" onClick=${() => form.set({ filters: [...filters, { ...BLANK, path: "", type: "S", truth: "true" }] })}>Add filter</button>
          <button class="primary">Run</button>
        </div>
      </div>
      ${operation === "Query" && html`<${KeyConditions} form=${form} keys=${keysOf(table, chosen)} />`}
      ${rowsOf(form, "filters").map((row, place) => html`<${Filter} row=${row} place=${place} list=${list} />`)}
      ${filters.length > 1 && html`<${Checkbox} label="One matching filter is enough (OR)" ...${form.bind("any")} />`}
      ${filters.length > 0 &&
        html`<datalist id=${list}>${attributes.map((name) => html`<option value=${pathOf(name)} />`)}</datalist>`}
      ${call.value && html`<${Expressions} request=${call.value.request} />`}
      ${children}
      <${CallCode} of=${call} />
    </form>
  <//>`;
}
