// A table's items: a Scan or Query, its results, and what can be done with them.
import { count, plural } from "../../format.js";
import { Opener, formOf } from "../../forms.js";
import { useKept } from "../../kept.js";
import { html, useState } from "../../lib.js";
import { Card, Checkbox, Dialog, ErrorBox, Loaded, Notice } from "../../ui.js";
import { Builder, blankRead } from "./builder.js";
import { CallCode, sendGuarded } from "./call.js";
import { ItemEditor, NewItem } from "./editor.js";
import { ItemGrid, Pager, usePages, whyEmpty } from "./grid.js";
import { describeChanges } from "./logic/differences.js";
import { deleteCall, readCall } from "./logic/requests.js";
import { attempt, indexesOf, keyOf, keysOf, preview } from "./logic/values.js";
import { readPage } from "./reading.js";
import { ExportDialog, ImportDialog } from "./transfer.js";

const keyText = (table, item) =>
  Object.values(keyOf(table, item))
    .map((value) => preview(value, 40))
    .join(", ");

function DeleteDialog({ table, items: chosen, onClose, onDone }) {
  const [items, setItems] = useState(chosen);
  const [hasConflict, setConflict] = useState(false);
  const [isForced, setForced] = useState(false);
  const callOf = (item) => deleteCall(table, isForced ? keyOf(table, item) : item);
  const remove = async ({ isInDoubt }) => {
    let done = chosen.length - items.length;
    try {
      for (const item of items) {
        await sendGuarded(callOf(item), keyOf(table, item)).catch((error) => {
          if (!(error.stored === null && (isInDoubt || isForced))) throw error;
        });
        done++;
      }
    } catch (error) {
      const isChanged = error.code === "ConditionalCheckFailedException";
      const [read, stored] = [chosen[done], error.stored];
      const changes = stored ? ` ${describeChanges(read, stored, Object.keys(read).map((name) => [name]))}` : "";
      const cause = isChanged
        ? `Somebody has ${stored === null ? "deleted" : "changed"} ${keyText(table, read)} since you read it.${changes}`
        : error.message;
      error.message = `${cause} Deleted: ${count(done)} of ${count(chosen.length)}.`;
      setItems(chosen.slice(done));
      if (isChanged) setConflict(true);
      throw error;
    } finally {
      onDone(done);
    }
  };
  return html`<${Dialog} title=${`Delete ${plural(items.length, "item")}?`} submitLabel="Delete" isDanger
    onSubmit=${remove} onClose=${onClose}>
    <ul class="keys mono">
      ${items.slice(0, 8).map((item) => html`<li><bdi>${keyText(table, item)}</bdi></li>`)}
      ${items.length > 8 && html`<li class="muted">and ${count(items.length - 8)} more</li>`}
    </ul>
    ${hasConflict && html`<${Checkbox} label="Delete even what has changed" value=${isForced} onChange=${setForced} />`}
    ${items.length === 1 && html`<${CallCode} of=${{ value: callOf(items[0]) }} />`}
  <//>`;
}

/** The results of `call`. `asked` is the attempt to build a call from what the form says now. */
function Results({ table, call, asked, keptAs, seen }) {
  const index = indexesOf(table).find((each) => each.IndexName === call.request.IndexName);
  const keyNames = [...keysOf(table), ...(index ? keysOf(table, index) : [])].map(({ name }) => name);
  const pages = usePages(async (start, options) => {
    const page = await readPage(call, start, options, keyNames);
    seen.add(table.TableName, page.items);
    return page;
  }, keptAs);
  const [ticked, setTicked] = useState([]);
  const [dialog, setDialog] = useState({});
  const [news, setNews] = useState("");
  const items = pages.data?.items ?? [];
  const chosen = items.filter((item) => ticked.includes(item));
  const onDone = (text) => {
    setNews(text);
    pages.reload();
  };
  // The question lies over the item's form, which keeps what was typed unless the item is deleted.
  const onDeleted = (done) => {
    if (done) setDialog({ doomed: dialog.doomed });
    onDone(done ? `Deleted ${plural(done, "item")}.` : "");
  };
  const common = { table, onDone, onClose: () => setDialog({}) };
  const tick = (
    label,
    some,
  ) => html`<input type="checkbox" aria-label=${label} checked=${some.every((item) => chosen.includes(item))}
    onChange=${({ target }) => setTicked(target.checked ? [...chosen, ...some] : chosen.filter((item) => !some.includes(item)))} />`;
  const lead = [{ title: tick("Select all", items), cell: (item) => tick(`Select ${keyText(table, item)}`, [item]) }];
  const actions = html`
    ${chosen.length > 0 && html`<button type="button"
      onClick=${() => setDialog({ doomed: chosen })}>Delete ${plural(chosen.length, "item")}</button>`}
    <${Opener} label="Export" disabled=${!asked.value}>${(close) => html`<${ExportDialog} table=${table}
      call=${asked.value} chosen=${chosen} chosenFrom=${call} onDone=${setNews} onClose=${close} />`}<//>
    <${Opener} label="Import">${(close) => html`<${ImportDialog} ...${common} onClose=${close} />`}<//>
    <button type="button" onClick=${() => setDialog({ model: {} })}>Add item</button>`;
  return html`<${Card} title="Items" actions=${actions}>
    ${news && html`<${Notice} tone="good">${news}<//>`}
    ${JSON.stringify(asked.value) !== JSON.stringify(call) && html`<${Notice}>These items are from the last run, and the form has changed since.
      ${" "}${asked.value ? "An export follows the form." : "Complete it to run or export."}<//>`}
    <${Loaded} of=${pages}>
      ${({ read, units }) => html`
        <p class="muted" role="status">${plural(items.length, "item")} returned · ${count(read)} read · ${units} read ${units === 1 ? "unit" : "units"} consumed</p>
        <${ItemGrid} items=${items} lead=${lead} first=${keyNames}
          onOpen=${(item) => setDialog({ opened: item })}
            empty=${whyEmpty(pages)} />`}
    <//>
    <${Pager} pages=${pages} />
    ${
      dialog.opened &&
      html`<${ItemEditor} ...${common} itemKey=${keyOf(table, dialog.opened)}
      onCopy=${(model) => setDialog({ model })} onDelete=${(item) => setDialog({ ...dialog, doomed: [item] })} />`
    }
    ${dialog.model && html`<${NewItem} ...${common} model=${dialog.model} />`}
    ${dialog.doomed && html`<${DeleteDialog} ...${common} items=${dialog.doomed} onDone=${onDeleted}
      onClose=${() => setDialog(({ opened }) => ({ opened }))} />`}
  <//>`;
}

export function Explorer({ table, index, seen }) {
  // A query is kept only for the table and the indexes that it was made for.
  const name = JSON.stringify([table.CreationDateTime, indexesOf(table).map((each) => [each.IndexName, each.KeySchema])]);
  const form = formOf(...useKept(`form of ${name}`, blankRead(table, index)));
  const call = attempt(() => readCall(table, form.values));
  const [run, setRun] = useKept(`run of ${name}`, { call: readCall(table, blankRead(table, index)), round: 0 });
  const onRun = () => setRun(call.problem ? { ...run, isRefused: true } : { call: call.value, round: run.round + 1 });
  return html`<${Builder} table=${table} form=${form} call=${call} attributes=${seen.names(table.TableName)} onRun=${onRun}>
      <${ErrorBox} error=${run.isRefused && call.problem} />
    <//>
    <${Results} key=${run.round} table=${table} call=${run.call} asked=${call} seen=${seen}
      keptAs=${`pages of ${name} ${run.round}`} />`;
}
