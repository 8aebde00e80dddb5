// Import and export of items as files, through the browser.
import { bytes, count, plural } from "../../format.js";
import { useForm } from "../../forms.js";
import { html, useEffect, useMemo, useState } from "../../lib.js";
import { Checkbox, Dialog, ErrorBox, Meter, Notice, Select, Table, useAction } from "../../ui.js";
import { send } from "./call.js";
import { FileButton, download } from "./disk.js";
import { ItemGrid } from "./grid.js";
import { withBackoff } from "./logic/backoff.js";
import { selectionOf } from "./logic/completion.js";
import { FILE_BYTES_MAX, FORMATS, readItems } from "./logic/files.js";
import { findLosses, merged } from "./logic/losses.js";
import { InputError, TYPE_NAMES, cut, indexesOf, itemBytes, keysOf } from "./logic/values.js";
import { addNew, mergeAll, replaceAll } from "./logic/writing.js";
import { isStatement, readFrom } from "./reading.js";

const PREVIEW_ITEMS = 5;
const ROWS_SHOWN = 10;
/** A large file takes seconds to read, so it is not read again for each letter of a column's name. */
const TYPING_PAUSE_MS = 300;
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
const BRACKETS = [
  ["", "Choose…"],
  ["units", "Units: a part of the name"],
  ["types", "Types: (N) is a number"],
];
const EXISTING = [
  ["merge", "Set the file's attributes, keep the others"],
  ["keep", "Keep the table's item"],
  ["replace", "Replace the whole item"],
];
const WRITERS = { merge: mergeAll, keep: addNew, replace: replaceAll };
const UNKNOWN_LOSS = "Not known, because you may not read the items (dynamodb:BatchGetItem)";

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

/** Whether a read may return only a part of each item. */
function isPartial(table, call) {
  const { hasAll, index } = isStatement(call)
    ? selectionOf(call.request.Statement)
    : { hasAll: true, index: call.request.IndexName };
  const projection = indexesOf(table).find(({ IndexName }) => IndexName === index)?.Projection;
  return !hasAll || (Boolean(index) && projection?.ProjectionType !== "ALL");
}

/** Saves all pages of `call`, or the items that were `chosen` from the results of `chosenFrom`. */
export function ExportDialog({ table, call, chosen, chosenFrom, onDone, onClose }) {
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
    ${isPartial(table, form.values.scope === "all" ? call : chosenFrom) &&
      html`<${Notice} tone="warn">This read returns only some attributes, so the file will not hold whole items.<//>`}
    ${read > 0 && html`<p class="muted" role="status">${plural(read, "item")} read</p>`}
  <//>`;
}

function Columns({ columns, form }) {
  const { choices } = form.values;
  const choose = (heading, change) =>
    form.set({ choices: new Map(choices).set(heading, { ...choices.get(heading), ...change }) });
  const nameField = ({ heading, name }) => html`<input type="text" autocomplete="off" spellcheck=${false}
    aria-label=${`Name of ${heading}`} value=${choices.get(heading)?.name ?? name}
    onInput=${({ target }) => choose(heading, { name: target.value })} />`;
  const typeField = ({ heading, type, isFixed }) => html`<select aria-label=${`Type of ${heading}`} disabled=${isFixed}
    value=${isFixed ? type : (choices.get(heading)?.type ?? type)} onChange=${({ target }) => choose(heading, { type: target.value })}>
    ${Object.entries(TYPE_NAMES).map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select>`;
  return html`<div class="columns"><${Table} label="Columns" rows=${columns} pageSize=${ROWS_SHOWN} columns=${[
    { title: "Heading", cell: ({ heading }) => html`<bdi class="clip">${cut(heading, 60)}</bdi>` },
    { title: "Attribute", cell: nameField },
    { title: "Type", cell: typeField },
  ]} /></div>`;
}

function Losses({ losses, isAccepted, onChange }) {
  return html`<${Table} label="What the import takes away" rows=${[...losses]} pageSize=${ROWS_SHOWN} columns=${[
    { title: "What the import takes away", cell: ([text]) => html`<bdi class="wrap">${cut(text, 300)}</bdi>` },
    { title: "Items", isNumber: true, cell: ([, items]) => (items ? count(items) : "?") },
  ]} />
  <${Checkbox} label="Import all the same" value=${isAccepted} onChange=${onChange} />`;
}

/** Return `value` as it was when it last stayed the same for a moment. */
function useSettled(value) {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

const outcome = ({ written, kept }) =>
  `Imported ${plural(written, "item")}.${kept ? ` Kept ${plural(kept, "item")} that the table had already.` : ""}`;

export function ImportDialog({ table, onDone, onClose }) {
  const [file, setFile] = useState(null);
  const form = useForm({ encoding: "utf-8", decimalMark: "", brackets: "", choices: new Map() });
  const options = useSettled(form.values);
  const [chosenWay, setWay] = useState(null);
  const [warning, setWarning] = useState(null);
  const [progress, setProgress] = useState(null);
  const open = useAction(async (chosen) => {
    setFile(null);
    if (chosen.size > FILE_BYTES_MAX) {
      throw new InputError(`The file has more than ${bytes(FILE_BYTES_MAX)}. Split it, or use ImportTable.`);
    }
    setFile({ name: chosen.name, content: new Uint8Array(await chosen.arrayBuffer()) });
  });
  const found = useMemo(() => (file ? readItems(file.content, table, options) : {}), [file, options]);
  const way = chosenWay ?? (found.format === "csv" ? "merge" : "keep");
  const names = found.columns?.map(({ name }) => name);
  // What the user has accepted holds only for the same items, written in the same way.
  const warned = warning?.found === found && warning.way === way ? warning : null;
  const check = async (sendUnlessStopped) => {
    const resultOf = (stored, item) => (way === "merge" ? merged(table, stored, item, names) : item);
    const onProgress = (done) => setProgress({ label: "Compared with the table", done });
    onProgress(0);
    const losses = await findLosses(table, found.items, resultOf, { send: sendUnlessStopped, pause, onProgress }).catch((error) => {
      if (error.isDenied) return new Map([[UNKNOWN_LOSS, 0]]);
      throw error;
    });
    if ([...losses.keys()].every((loss) => warned?.losses.has(loss))) return;
    setWarning({ found, way, losses, isAccepted: false });
    throw new Error("Nothing was written yet. Check what the table's items would lose.");
  };
  const write = async (sendUnlessStopped) => {
    const counts = { written: 0, kept: 0 };
    const setDone = (done) => setProgress({ label: "Imported", done });
    setDone(0);
    try {
      await WRITERS[way](table, found.items, {
        send: sendUnlessStopped,
        names,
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
    }
  };
  const onSubmit = async ({ signal }) => {
    // Stop lets the calls in flight finish, so that the count is right.
    const sendUnlessStopped = async (call) => (signal.throwIfAborted(), send(call));
    try {
      if (way !== "keep") await check(sendUnlessStopped);
      await write(sendUnlessStopped);
    } finally {
      setProgress(null);
    }
  };
  const canSubmit = Boolean(found.items) && options === form.values && (!warned || warned.isAccepted);
  return html`<${Dialog} title="Import items" isWide isStoppable
    submitLabel=${found.items ? `Import ${plural(found.items.length, "item")}` : "Import"}
    canSubmit=${canSubmit} isDanger=${Boolean(warned)} onSubmit=${onSubmit} onClose=${onClose}>
    <div class="row">
      <${FileButton} label="Choose a file" disabled=${progress !== null} onFile=${open.run} />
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
      ${found.doubtful && html`<${Select} label="Brackets in headings" options=${BRACKETS} ...${form.bind("brackets")} />`}
      <${Select} label="If a key exists" options=${EXISTING} value=${way} onChange=${setWay} />
    </div>`
    }
    ${found.columns && html`<${Columns} columns=${found.columns} form=${form} />`}
    <${ErrorBox} error=${open.error ?? (found.problem && `${found.problem} Nothing was written.`)} />
    ${found.items && html`<${ItemGrid} label="First items of the file" items=${found.items.slice(0, PREVIEW_ITEMS)}
      first=${keysOf(table).map(({ name }) => name)} />`}
    ${warned && html`<${Losses} ...${warned} onChange=${(isAccepted) => setWarning({ ...warned, isAccepted })} />`}
    ${progress && found.items && html`<span class="muted">${progress.label}</span>
      <${Meter} label=${progress.label} value=${progress.done / found.items.length} />`}
  <//>`;
}
