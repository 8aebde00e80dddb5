// A table's global and local indexes.
import { bytes, count } from "../../format.js";
import { html } from "../../lib.js";
import { href } from "../../route.js";
import { Card, Table } from "../../ui.js";
import { indexesOf } from "../items/logic/values.js";
import {
  ACTIONS,
  Change,
  IndexFields,
  IndexStatus,
  KeyNames,
  PROJECTIONS,
  UnitFields,
  capacityOf,
  labelOf,
} from "./parts.js";
import { BLANK_INDEX, createIndex, isOnDemand, throughputOf, updateTable } from "./requests.js";
import { VectorIndexes } from "./vectors.js";

function Actions({ table, index: { IndexName, ProvisionedThroughput: units }, reload }) {
  const update = (change) => updateTable(table, { GlobalSecondaryIndexUpdates: [change] });
  return html`<div class="row actions">
    ${
      !isOnDemand(table) &&
      html`<${Change} label="Capacity" name=${`Capacity of ${IndexName}`} look="small" onDone=${reload}
      initial=${{ read: String(units.ReadCapacityUnits), write: String(units.WriteCapacityUnits) }}
      callOf=${(values) => update({ Update: { IndexName, ProvisionedThroughput: throughputOf(values) } })}>
      ${(form) => html`<${UnitFields} form=${form} />`}
    <//>`
    }
    <${Change} label="Delete" name=${`Delete index ${IndexName}`} look="small" submitLabel="Delete" isDanger
      confirmWith=${IndexName}
      callOf=${() => update({ Delete: { IndexName } })} onDone=${reload}>
      <p>Queries of this index will fail. The table keeps its items.</p>
    <//>
  </div>`;
}

export function Indexes({ table, reload }) {
  const isGlobal = (index) => table.GlobalSecondaryIndexes?.includes(index);
  const columns = [
    {
      title: "Name",
      cell: ({ IndexName }) =>
        html`<a class="clip" href=${href(["items", table.TableName], { index: IndexName })}>${IndexName}</a>`,
    },
    { title: "Kind", cell: (index) => (isGlobal(index) ? "Global" : "Local") },
    { title: "Status", cell: (index) => html`<${IndexStatus} table=${table} index=${index} />` },
    { title: "Partition key", cell: (index) => html`<${KeyNames} table=${table} index=${index} role="HASH" />` },
    { title: "Sort key", cell: (index) => html`<${KeyNames} table=${table} index=${index} role="RANGE" />` },
    {
      title: "Holds",
      cell: ({ Projection: { ProjectionType, NonKeyAttributes } }) =>
        NonKeyAttributes ? `Keys, ${NonKeyAttributes.join(", ")}` : labelOf(PROJECTIONS, ProjectionType),
    },
    { title: "Capacity", cell: (index) => (isGlobal(index) ? capacityOf(table, index) : "The table's") },
    { title: "Items", isNumber: true, cell: (index) => count(index.ItemCount) },
    { title: "Size", isNumber: true, cell: (index) => bytes(index.IndexSizeBytes) },
    {
      title: ACTIONS,
      cell: (index) => isGlobal(index) && html`<${Actions} table=${table} index=${index} reload=${reload} />`,
    },
  ];
  const create = html`<${Change} label="Create global index" submitLabel="Create" isWide initial=${BLANK_INDEX}
    callOf=${(values) => createIndex(table, values)} onDone=${reload}>
    ${(form) => html`<${IndexFields} form=${form} isProvisioned=${!isOnDemand(table)} />`}
  <//>`;
  return html`<${Card} title="Indexes" actions=${create}>
    <${Table} label="Indexes" columns=${columns} rows=${indexesOf(table)} rowKey=${({ IndexName }) => IndexName}
      empty="The table has no indexes." />
  <//>
  <${VectorIndexes} table=${table} reload=${reload} />`;
}
