// Tables: `#/tables` lists them, and `#/tables/NAME?tab=…` shows one.
import { dynamodb } from "../../api.js";
import { bytes, count } from "../../format.js";
import { rowsOf } from "../../forms.js";
import { html, useMemo } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Badge, Checkbox, Loaded, PageHead, Select, Tabs, TextField, useLoad } from "../../ui.js";
import { indexesOf } from "../items/logic/values.js";
import { TableList, listTables } from "../items/names.js";
import { Backups, Recovery } from "./backups.js";
import { HotKeys } from "./hot_keys.js";
import { Indexes } from "./indexes.js";
import { Metrics } from "./metrics.js";
import {
  Change,
  IndexFields,
  KeyFields,
  KeyNames,
  MODES,
  STREAM_VIEWS,
  Status,
  UnitFields,
  capacityOf,
} from "./parts.js";
import { Replicas } from "./replicas.js";
import { BLANK_INDEX, BLANK_KEY, createTable, onTable } from "./requests.js";
import { Settings } from "./settings.js";
import { Stream } from "./stream.js";

const REFRESH_MS = 3000;
const BLANK_TABLE = { ...BLANK_KEY, name: "", mode: "PAY_PER_REQUEST", read: "5", write: "5", stream: "", indexes: [] };

const TABS = {
  settings: ["Settings", Settings],
  indexes: ["Indexes", Indexes],
  metrics: ["Metrics", Metrics],
  keys: ["Hot keys", HotKeys],
  stream: ["Stream", Stream],
  backups: ["Backups", (props) => html`<${Recovery} ...${props} /><${Backups} ...${props} />`],
  replicas: ["Replicas", Replicas],
};

const describe = async (TableName, options) => (await dynamodb("DescribeTable", { TableName }, options)).Table;

function TableFields({ form }) {
  const isProvisioned = form.values.mode === "PROVISIONED";
  const add = (isLocal) => form.set({ indexes: [...form.values.indexes, { ...BLANK_INDEX, isLocal }] });
  return html`<${TextField} label="Table name" ...${form.bind("name")} />
    <${KeyFields} form=${form} />
    <div class="grid">
      <${Select} label="Capacity" options=${MODES} ...${form.bind("mode")} />
      <${Select} label="Stream" options=${[["", "Off"], ...STREAM_VIEWS]} ...${form.bind("stream")} />
    </div>
    ${isProvisioned && html`<${UnitFields} form=${form} />`}
    ${rowsOf(form, "indexes").map(
      (row, place) => html`<fieldset class="stack">
      <legend>Index ${place + 1} (${row.values.isLocal ? "local" : "global"})</legend>
      <${IndexFields} form=${row} isProvisioned=${isProvisioned} />
      <div><button type="button" class="small" onClick=${row.remove}>Remove index</button></div>
    </fieldset>`,
    )}
    <div class="toolbar">
      <div class="row">
        <button type="button" onClick=${() => add(false)}>Add global index</button>
        <button type="button" onClick=${() => add(true)}>Add local index</button>
      </div>
      <${Checkbox} label="Protect from deletion" ...${form.bind("isProtected")} />
    </div>`;
}

/** A cell asks for its table's description when it appears, so rows on other pages cost no call. */
function Cell({ load, name, show, showsError }) {
  const { data, error } = useLoad(() => load(name), [load, name]);
  if (error) return showsError && html`<span title=${error.message}><${Badge} tone="warn">${error.code}<//></span>`;
  return data && show(data);
}

function Listing() {
  const names = useLoad(listTables);
  const load = useMemo(() => {
    const asked = new Map();
    return (name) => asked.get(name) ?? asked.set(name, describe(name)).get(name);
  }, [names.data]);
  const columns = [
    ["Status", (table) => html`<${Status} of=${table.TableStatus} />`],
    ["Partition key", (table) => html`<${KeyNames} table=${table} role="HASH" />`],
    ["Sort key", (table) => html`<${KeyNames} table=${table} role="RANGE" />`],
    ["Capacity", (table) => html`<span class="nowrap">${capacityOf(table)}</span>`],
    ["Indexes", (table) => count(indexesOf(table).length), true],
    ["Items", (table) => count(table.ItemCount), true],
    ["Size", (table) => bytes(table.TableSizeBytes), true],
  ].map(([title, show, isNumber], place) => ({
    title,
    isNumber,
    cell: (name) => html`<${Cell} load=${load} name=${name} show=${show} showsError=${place === 0} />`,
  }));
  return html`<${TableList} page="tables" names=${names} columns=${columns} actions=${html`<button type="button"
    onClick=${names.reload}>Refresh</button>`} />`;
}

function AllTables({ tab = "" }) {
  return html`<${PageHead} title="Tables">
      <${Change} label="Create table" look="primary" submitLabel="Create" isWide initial=${BLANK_TABLE}
        callOf=${createTable}
        onDone=${({ TableDescription }) => navigate(["tables", TableDescription.TableName])}>
        ${(form) => html`<${TableFields} form=${form} />`}
      <//>
    <//>
    <${Tabs} label="Lists" tabs=${[
      ["", "Tables"],
      ["backups", "Backups"],
    ]} value=${tab} onChange=${(next) => navigate(["tables"], { tab: next }, { replace: true })}>
      ${tab === "backups" ? html`<${Backups} />` : html`<${Listing} />`}
    <//>`;
}

function OneTable({ name, tab }) {
  const table = useLoad((options) => describe(name, options), [name], { everyMs: REFRESH_MS });
  const chosen = Object.hasOwn(TABS, tab) ? tab : "settings";
  const tabs = Object.entries(TABS).map(([value, [text]]) => [value, text]);
  const isGone = table.error?.code === "ResourceNotFoundException";
  return html`<${PageHead} title=${name} crumbs=${[["Tables", href(["tables"])]]}>
      <${Change} label="Delete table" title=${`Delete ${name}?`} submitLabel="Delete" isDanger confirmWith=${name}
        callOf=${() => onTable("DeleteTable", { TableName: name })} onDone=${() => navigate(["tables"])}>
        <p>All items and indexes of the table go with it. Its backups stay.</p>
      <//>
      <a class="button primary" href=${href(["items", name])}>Explore items</a>
    <//>
    <${Loaded} of=${isGone ? { ...table, data: undefined } : table}>
      ${(
        found,
      ) => html`<${Tabs} label="Parts of the table" tabs=${tabs} value=${chosen}
        onChange=${(next) => navigate(["tables", name], { tab: next }, { replace: true })}>
        <${TABS[chosen][1]} key=${found.TableId} table=${found} reload=${table.reload} />
      <//>`}
    <//>`;
}

export default function Tables({ path: [name], query }) {
  return name
    ? html`<${OneTable} key=${name} name=${name} tab=${query.tab} />`
    : html`<${AllTables} tab=${query.tab} />`;
}
