// Import and export of items as files, through the browser.
import { bytes, count, plural } from "../../format.js";
import { useForm } from "../../forms.js";
import { html, useMemo, useState } from "../../lib.js";
import { Dialog, ErrorBox, Meter, Select, useAction } from "../../ui.js";
import { send } from "./call.js";
import { FileButton, download } from "./disk.js";
import { ItemGrid } from "./grid.js";
import { withBackoff } from "./logic/backoff.js";
import { FILE_BYTES_MAX, FORMATS, readItems } from "./logic/files.js";
import { InputError, TYPE_NAMES, cut, itemBytes, keysOf } from "./logic/values.js";
import { addNew, replaceAll } from "./logic/writing.js";
import { isStatement, readFrom } from "./reading.js";

const PREVIEW_ITEMS = 5;
const TYPED_COLUMNS_MAX = 60;
const FORMAT_HINTS = {
  dynamodb: "One item a line, as DynamoDB exports them. Keeps every type.",
  json: "Keeps every digit. Sets become lists, and binary values become base64 strings.",
  csv: "Keeps every type. An apostrophe precedes what a spreadsheet would change, such as 007, and an import drops it.",
};
const ENCODINGS = [
  ["utf-8", "UTF-8 or UTF-16"],
  ["windows-1252", "Western (Windows-1252)"],
  ["windows-1250", "Central European (Windows-1250)"],
  ["windows-1251", "Cyrillic (Windows-1251)"],
  ["shift_jis", "Japanese (Shift JIS)"],
  ["gb18030", "Chinese (GB18030)"],
];
const DECIMAL_MARKS = [
  ["", "As the numbers show"],
  [".", "Point: 1.5"],
  [",", "Comma: 1,5"],
];
const EXISTING = [
  ["keep", "Keep the table's item"],
  ["replace", "Replace it with the file's"],
];

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function readAll(call, signal, onProgress) {
  const items = [];
  let [start, size] = [undefined, 0];
  do {
    const page = await withBackoff(() => readFrom(call, start, undefined, { signal }), pause);
    for (const item of page.Items) {
      size += itemBytes(item);
      items.push(item);
    }
    if (size > FILE_BYTES_MAX) {
      throw new InputError(
        `The items have more than ${bytes(FILE_BYTES_MAX)}. Narrow the read, or use ExportTableToPointInTime.`,
      );
    }
    onProgress(items.length);
    start = page.next;
  } while (start);
  return items;
}

/** Saves the `chosen` items, or all pages of `call`. */
export function ExportDialog({ table, call, chosen, onDone, onClose }) {
  const form = useForm({ format: "dynamodb", scope: chosen.length ? "chosen" : "all" });
  const [read, setRead] = useState(0);
  const scopes = [["all", `All pages of this ${isStatement(call) ? "statement" : call.operation.toLowerCase()}`]];
  if (chosen.length) scopes.push(["chosen", `${plural(chosen.length, "selected item")}`]);
  const save = async ({ signal }) => {
    const items = form.values.scope === "all" ? await readAll(call, signal, setRead) : chosen;
    const { ending, write } = FORMATS[form.values.format];
    download(`${table.TableName}.${ending}`, write(items, table));
    onDone(`Exported ${plural(items.length, "item")}.`);
  };
  return html`<${Dialog} title="Export items" submitLabel="Download" isStoppable onSubmit=${save} onClose=${onClose}>
    <${Select} label="What" options=${scopes} ...${form.bind("scope")} />
    <${Select} label="Format" options=${Object.entries(FORMATS).map(([name, { label }]) => [name, label])}
      hint=${FORMAT_HINTS[form.values.format]} ...${form.bind("format")} />
    ${read > 0 && html`<p class="muted" role="status">${plural(read, "item")} read</p>`}
  <//>`;
}

function ColumnTypes({ columns, form }) {
  const open = columns.filter(({ isFixed }) => !isFixed).slice(0, TYPED_COLUMNS_MAX);
  const options = Object.entries(TYPE_NAMES);
  return (
    open.length > 0 &&
    html`<fieldset>
    <legend>Types of the columns</legend>
    <div class="row fields">
      ${open.map(
        ({ name, type }) => html`<${Select} label=${cut(name, 24)} options=${options} value=${type}
        onChange=${(chosen) => form.set({ types: new Map(form.values.types).set(name, chosen) })} />`,
      )}
    </div>
  </fieldset>`
  );
}

const outcome = ({ written, kept }) =>
  `Imported ${plural(written, "item")}.${kept ? ` Kept ${plural(kept, "item")} that the table had already.` : ""}`;

export function ImportDialog({ table, onDone, onClose }) {
  const [file, setFile] = useState(null);
  const form = useForm({ encoding: "utf-8", decimalMark: "", types: new Map() });
  const [existing, setExisting] = useState("keep");
  const [done, setDone] = useState(null);
  const open = useAction(async (chosen) => {
    setFile(null);
    if (chosen.size > FILE_BYTES_MAX) {
      throw new InputError(`The file has more than ${bytes(FILE_BYTES_MAX)}. Split it, or use ImportTable.`);
    }
    setFile({ name: chosen.name, content: new Uint8Array(await chosen.arrayBuffer()) });
  });
  const found = useMemo(() => (file ? readItems(file.content, table, form.values) : {}), [file, form.values]);
  const write = async ({ signal }) => {
    const counts = { written: 0, kept: 0 };
    setDone(0);
    try {
      await (existing === "keep" ? addNew : replaceAll)(table, found.items, {
        // Stop lets the calls in flight finish, so that the count is right.
        send: async (call) => (signal.throwIfAborted(), send(call)),
        pause,
        tally: (kind, number) => {
          counts[kind] += number;
          setDone(counts.written + counts.kept);
        },
      });
      onDone(outcome(counts));
    } catch (error) {
      const stop = `The import stopped after ${count(counts.written + counts.kept)} of ${plural(found.items.length, "item")}.`;
      onDone(counts.written ? `${stop} ${outcome(counts)}` : "");
      throw Object.assign(new Error(`${error.message} ${stop} You can import the file again.`), { code: error.code });
    } finally {
      setDone(null);
    }
  };
  return html`<${Dialog} title="Import items" isWide isStoppable
    submitLabel=${found.items ? `Import ${plural(found.items.length, "item")}` : "Import"}
    canSubmit=${Boolean(found.items)} onSubmit=${write} onClose=${onClose}>
    <div class="row">
      <${FileButton} label="Choose a file" disabled=${done !== null} onFile=${open.run} />
      <span class="muted grow wrap">
        ${
          file
            ? [file.name, bytes(file.content.length), FORMATS[found.format]?.label].filter(Boolean).join(" · ")
            : "CSV, JSON or DynamoDB JSON. The whole file is checked before anything is written."
        }
      </span>
    </div>
    ${
      file &&
      html`<div class="row fields">
      <${Select} label="Encoding" options=${ENCODINGS} ...${form.bind("encoding")} />
      ${found.columns && html`<${Select} label="Decimal mark" options=${DECIMAL_MARKS} ...${form.bind("decimalMark")} />`}
      <${Select} label="If a key exists" options=${EXISTING} value=${existing} onChange=${setExisting} />
    </div>`
    }
    ${found.columns && html`<${ColumnTypes} columns=${found.columns} form=${form} />`}
    <${ErrorBox} error=${open.error ?? (found.problem && `${found.problem} Nothing was written.`)} />
    ${found.items && html`<${ItemGrid} label="First items of the file" items=${found.items.slice(0, PREVIEW_ITEMS)}
      first=${keysOf(table).map(({ name }) => name)} />`}
    ${done !== null && found.items && html`<${Meter} label="Imported" value=${done / found.items.length} />`}
  <//>`;
}
