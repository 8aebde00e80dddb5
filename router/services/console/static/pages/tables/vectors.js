// A table's vector indexes, and searches in them.
import { bytes, count } from "../../format.js";
import { rowsOf } from "../../forms.js";
import { html, useState } from "../../lib.js";
import { Card, Select, Table, TextArea, TextField } from "../../ui.js";
import { toPlain, writeJson } from "../items/logic/json.js";
import { cut } from "../items/logic/values.js";
import { ACTIONS, Change, IndexStatus, KEY_TYPES, PROJECTIONS, labelOf } from "./parts.js";
import { BLANK_VECTOR_INDEX, createVectorIndex, searchVectors, updateTable } from "./requests.js";

const DISTANCES = [
  ["COSINE", "Cosine"],
  ["EUCLIDEAN", "Euclidean"],
  ["DOT_PRODUCT", "Dot product"],
];
const ROLES = [
  ["INLINE_FILTER", "Filter"],
  ["HASH", "Partition key"],
];
const ITEM_CHARACTERS_MAX = 500;

function Fields({ form }) {
  const add = () => form.set({ schema: [...form.values.schema, { name: "", type: "S", role: "INLINE_FILTER" }] });
  return html`<div class="grid">
      <${TextField} label="Index name" ...${form.bind("name")} />
      <${TextField} label="Vector attribute" ...${form.bind("attribute")} />
      <${TextField} label="Dimensions" inputmode="numeric" ...${form.bind("dimensions")} />
      <${Select} label="Distance" options=${DISTANCES} ...${form.bind("distance")} />
      <${Select} label="The index holds" options=${PROJECTIONS} ...${form.bind("projection")} />
    </div>
    ${form.values.projection === "INCLUDE" &&
      html`<${TextField} label="Attributes, with commas between them" ...${form.bind("included")} />`}
    ${rowsOf(form, "schema").map(
      (row) => html`<div class="row fields">
        <div class="grow"><${TextField} label="Search attribute" ...${row.bind("name")} /></div>
        <${Select} label="Type" options=${KEY_TYPES} ...${row.bind("type")} />
        <${Select} label="Role" options=${ROLES} ...${row.bind("role")} />
        <button type="button" onClick=${row.remove}>Remove</button>
      </div>`,
    )}
    <div><button type="button" onClick=${add}>Add search attribute</button></div>`;
}

function Actions({ table, index, reload, onFound }) {
  const { IndexName, Dimensions, SearchSchema = [] } = index;
  return html`<div class="row actions">
    <${Change} label="Search" name=${`Search ${IndexName}`} look="small" submitLabel="Search" isWide
      initial=${{ vector: "", count: "10", wanted: SearchSchema.map((each) => ({ ...each, text: "" })) }}
      callOf=${(values) => searchVectors(table, index, values)}
      onDone=${({ SearchResults }) => onFound({ IndexName, SearchResults })}>
      ${(form) => html`<${TextArea} label="Vector" placeholder=${`${Dimensions} numbers`} ...${form.bind("vector")} />
        <${TextField} label="Results" inputmode="numeric" ...${form.bind("count")} />
        ${rowsOf(form, "wanted").map(
          ({ values, bind }) => html`<${TextField} label=${values.AttributeName} ...${bind("text")}
            placeholder=${values.SearchSchemaElementType === "HASH" ? "" : "optional"} />`,
        )}`}
    <//>
    <${Change} label="Delete" name=${`Delete index ${IndexName}`} look="small" submitLabel="Delete" isDanger
      confirmWith=${IndexName} onDone=${reload}
      callOf=${() => updateTable(table, { VectorIndexUpdates: [{ Delete: { IndexName } }] })}>
      <p>Searches of this index will fail. The table keeps its items.</p>
    <//>
  </div>`;
}

function Results({ IndexName, SearchResults }) {
  const columns = [
    { title: "Score", isNumber: true, cell: ({ Score }) => Score.toPrecision(6) },
    { title: "Item", cell: ({ Item }) => cut(writeJson(toPlain({ M: Item })), ITEM_CHARACTERS_MAX) },
  ];
  return html`<${Card} title=${`Nearest in ${IndexName}`}>
    <${Table} label="Nearest items" columns=${columns} rows=${SearchResults}
      rowKey=${(row) => SearchResults.indexOf(row)} empty="No item matches." />
  <//>`;
}

export function VectorIndexes({ table, reload }) {
  const [found, onFound] = useState();
  const clipped = (text) => html`<bdi class="clip">${text}</bdi>`;
  const columns = [
    { title: "Name", cell: (index) => clipped(index.IndexName) },
    { title: "Status", cell: (index) => html`<${IndexStatus} table=${table} index=${index} />` },
    { title: "Attribute", cell: (index) => clipped(index.VectorAttribute.AttributeName) },
    { title: "Dimensions", isNumber: true, cell: (index) => count(index.Dimensions) },
    { title: "Distance", cell: (index) => labelOf(DISTANCES, index.DistanceFunction) },
    { title: "Items", isNumber: true, cell: (index) => count(index.ItemCount) },
    { title: "Size", isNumber: true, cell: (index) => bytes(index.IndexSizeBytes) },
    { title: ACTIONS, cell: (index) => html`<${Actions} ...${{ table, index, reload, onFound }} />` },
  ];
  const create = html`<${Change} label="Create vector index" submitLabel="Create" isWide initial=${BLANK_VECTOR_INDEX}
    callOf=${(values) => createVectorIndex(table, values)} onDone=${reload}>
    ${(form) => html`<${Fields} form=${form} />`}
  <//>`;
  return html`<${Card} title="Vector search" actions=${create}>
      <${Table} label="Vector search" columns=${columns} rows=${table.VectorIndexes ?? []}
        rowKey=${({ IndexName }) => IndexName} empty="The table has no vector index." />
    <//>
    ${found && html`<${Results} ...${found} />`}`;
}
