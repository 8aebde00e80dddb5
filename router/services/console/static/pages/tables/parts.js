// What the tabs of a table share.
import { count } from "../../format.js";
import { FormButton } from "../../forms.js";
import { html } from "../../lib.js";
import { Badge, Select, TextField } from "../../ui.js";
import { CallCode, send } from "../items/call.js";
import { TYPE_NAMES, attempt, keysOf, required } from "../items/logic/values.js";
import { isOnDemand } from "./requests.js";

export const MODES = [
  ["PAY_PER_REQUEST", "On demand"],
  ["PROVISIONED", "Provisioned"],
];
export const STREAM_VIEWS = [
  ["NEW_AND_OLD_IMAGES", "New and old item"],
  ["NEW_IMAGE", "New item"],
  ["OLD_IMAGE", "Old item"],
  ["KEYS_ONLY", "Keys only"],
];
export const PROJECTIONS = [
  ["ALL", "All attributes"],
  ["KEYS_ONLY", "Keys only"],
  ["INCLUDE", "Keys and some attributes"],
];
export const KEY_TYPES = ["S", "N", "B"].map((type) => [type, TYPE_NAMES[type]]);

export const labelOf = (options, value) => options.find(([each]) => each === value)?.[1] ?? value;
export const words = (status) => status[0] + status.slice(1).toLowerCase().replaceAll("_", " ");

export function Status({ of }) {
  let tone = of.endsWith("ING") ? "info" : "warn";
  if (["ACTIVE", "ENABLED", "AVAILABLE"].includes(of)) tone = "good";
  return html`<${Badge} tone=${of === "DISABLED" ? "" : tone}>${words(of)}<//>`;
}

export const IndexStatus = ({ table, index }) =>
  index.Backfilling
    ? html`<${Badge} tone="info">Being filled<//>`
    : html`<${Status} of=${index.IndexStatus ?? table.TableStatus} />`;

/** The attributes of the partition key ("HASH") or the sort key ("RANGE") of a table or index. */
export function KeyNames({ table, index, role }) {
  const keys = keysOf(table, index).filter((key) => key.role === role);
  if (!keys.length) return html`<span class="muted">–</span>`;
  return keys.map(
    ({ name, type }, place) =>
      html`${place > 0 && ", "}<span class="nowrap"><bdi class="clip">${name}</bdi> <span
        class="muted">${TYPE_NAMES[type]}</span></span>`,
  );
}

export function capacityOf(table, index = table) {
  if (isOnDemand(table)) return "On demand";
  const { ReadCapacityUnits, WriteCapacityUnits } = index.ProvisionedThroughput;
  return `${count(ReadCapacityUnits)} read, ${count(WriteCapacityUnits)} write`;
}

export const isStrong = (table) => table.MultiRegionConsistency === "STRONG";

/**
 * A FormButton that makes the call `callOf(values)` and shows its code. `onDone` gets the answer.
 * Children are a function of the form, or plain content.
 */
export function Change({ callOf, onDone, children, ...rest }) {
  const built = (values) => attempt(() => callOf(values));
  return html`<${FormButton} ...${rest} onSubmit=${async (values) => onDone(await send(required(built(values))))}>
    ${(form) => html`${typeof children === "function" ? children(form) : children}<${CallCode} of=${built(form.values)} />`}
  <//>`;
}

/** A local index has only the sort key to choose. */
export function KeyFields({ form, isLocal }) {
  const key = (name, label, placeholder) => html`<div class="row fields grow">
    <div class="grow"><${TextField} label=${label} placeholder=${placeholder} ...${form.bind(`${name}Key`)} /></div>
    <${Select} label=${html`Type<span class="unseen"> of the ${name} key</span>`} options=${KEY_TYPES}
      ...${form.bind(`${name}Type`)} />
  </div>`;
  return html`<div class="grid">${!isLocal && key("partition", "Partition key")}${key("sort", "Sort key", isLocal ? "" : "optional")}</div>`;
}

export function UnitFields({ form }) {
  return html`<div class="row fields">
    <div class="grow"><${TextField} label="Read units a second" inputmode="numeric" ...${form.bind("read")} /></div>
    <div class="grow"><${TextField} label="Write units a second" inputmode="numeric" ...${form.bind("write")} /></div>
  </div>`;
}

export function IndexFields({ form, isProvisioned }) {
  const { isLocal, projection } = form.values;
  return html`<div class="grid">
      <${TextField} label="Index name" ...${form.bind("name")} />
      <${Select} label="The index holds" options=${PROJECTIONS} ...${form.bind("projection")} />
    </div>
    <${KeyFields} form=${form} isLocal=${isLocal} />
    ${projection === "INCLUDE" &&
      html`<${TextField} label="Attributes, with commas between them" ...${form.bind("included")} />`}
    ${isProvisioned && !isLocal && html`<${UnitFields} form=${form} />`}`;
}

export const ACTIONS = html`<span class="unseen">Actions</span>`;
