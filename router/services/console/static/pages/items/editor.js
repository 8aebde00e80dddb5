// Adding and changing one item, in a form or as JSON.
import { dynamodb } from "../../api.js";
import { bytes, time } from "../../format.js";
import { html, useMemo, useState } from "../../lib.js";
import { Dialog, ErrorBox, Loaded, Tabs, TextArea, useLoad } from "../../ui.js";
import { CallCode, currentItem, sendGuarded } from "./call.js";
import { Members } from "./fields.js";
import { historyHref } from "./history.js";
import { describeChanges } from "./logic/differences.js";
import { draftOf, valueOf } from "./logic/drafts.js";
import { fitsPlain, fromPlain, parseJson, toPlain, writeJson } from "./logic/json.js";
import { conflictingPaths, createCall, hasChanges, updateCall } from "./logic/requests.js";
import {
  InputError,
  attempt,
  attribute,
  isObject,
  itemBytes,
  keyOf,
  keysOf,
  normalAttributes,
  normalItem,
  required,
  typeOf,
} from "./logic/values.js";

/** Unix seconds of the year 10000. */
const SHOWN_TIME_MAX = 253_402_300_800;

function parseItem(text) {
  const item = parseJson(text);
  if (!isObject(item)) throw new InputError("an item is written as {…}");
  return item;
}

function writePlain(item) {
  if (!fitsPlain({ M: item }))
    throw new InputError("plain JSON has no sets and no binary values. Use DynamoDB JSON for this item");
  return writeJson(toPlain({ M: item }), "");
}

/** By view: how an item becomes what the user edits there, and the way back. */
const VIEWS = {
  Form: { write: (item, keys) => keysFirst(draftOf({ M: item }), keys), read: (draft) => valueOf(draft).M },
  JSON: { write: writePlain, read: (text) => fromPlain(parseItem(text)).M },
  "DynamoDB JSON": { write: (item) => writeJson(item, ""), read: parseItem },
};

function keysFirst(draft, keys) {
  const first = keys.map(({ name, type }) => {
    const found = draft.content.find((member) => member.name === name);
    if (found && found.type !== type) throw new InputError(`the key ${JSON.stringify(name)} must be of type ${type}`);
    return found ?? draftOf({ [type]: type === "N" ? "0" : "" }, name);
  });
  const others = draft.content.filter((member) => !first.includes(member));
  return { ...draft, content: [...first, ...others.sort((a, b) => (a.name < b.name ? -1 : 1))] };
}

/**
 * The form begins as `start`; `read` is what the table had, or {}. `callOf(item)` returns the call that saves it, or null.
 * `conflictOf(stored, item)` explains a failed condition, given what `sendGuarded` has found.
 */
function Editing({ table, title, start, read, isKeyLocked, callOf, conflictOf, note, actions, onDone, onClose }) {
  const keys = keysOf(table);
  const keyNames = table.AttributeDefinitions.map(({ AttributeName }) => AttributeName);
  const [isEdited, setEdited] = useState(Object.keys(start).length > Object.keys(read).length);
  const [state, setState] = useState(() => ({ view: "Form", edited: VIEWS.Form.write(start, keys) }));
  const { view, edited } = state;
  const item = useMemo(() => attempt(() => normalItem(table, VIEWS[view].read(edited))), [edited]);
  const call = useMemo(() => (item.problem ? item : attempt(() => callOf(item.value))), [item]);
  const onChange = (changed) => {
    setEdited(true);
    setState({ view, edited: changed });
  };
  const choose = (next) => {
    const { value, problem } = attempt(() => VIEWS[next].write(normalAttributes(VIEWS[view].read(edited)), keys));
    setState(problem ? { ...state, problem } : { view: next, edited: value });
  };
  const save = async ({ isInDoubt }) => {
    if (!required(call)) return;
    await sendGuarded(call.value, keyOf(table, item.value)).catch((error) => {
      if (error.code !== "ConditionalCheckFailedException") throw error;
      const { stored } = error;
      if (isInDoubt && stored && hasChanges(stored, read, item.value)) return; // the attempt without an answer has saved it
      error.message = `${conflictOf(stored, item.value)} ${isInDoubt ? "That may be your earlier attempt. This one saved nothing." : "Nothing was saved."}`;
      throw error;
    });
    onDone("Saved the item.");
  };
  return html`<${Dialog} title=${title} isWide isEdited=${isEdited} onSubmit=${save} onClose=${onClose}>
    <${Tabs} label="View" tabs=${Object.keys(VIEWS).map((name) => [name, name])} value=${view} onChange=${choose}>
      <${ErrorBox} error=${state.problem} />
      ${
        view === "Form"
          ? html`<${Members} draft=${edited} keys=${keys} keyNames=${keyNames} isKeyLocked=${isKeyLocked}
              onChange=${onChange} />`
          : html`<${TextArea} label=${`The item as ${view}`} rows="16" value=${edited} onChange=${onChange} />`
      }
    <//>
    <div class="toolbar">
      <span class="muted">${item.problem ?? `${bytes(itemBytes(item.value))} of 400 KB${note ?? ""}`}</span>
      <div class="row">${actions?.(item.value)}</div>
    </div>
    <${CallCode} of=${call} />
  <//>`;
}

/** Adds an item that starts as `model`. It never replaces one. */
export function NewItem({ table, model, ...rest }) {
  return html`<${Editing} table=${table} title=${Object.keys(model).length ? "Copy item" : "Add item"} start=${model}
    read=${{}} ...${rest}
    callOf=${(item) => createCall(table, item)} conflictOf=${() => "An item with this key exists already."} />`;
}

function expiryNote(item, ttl) {
  const value = ttl?.TimeToLiveStatus === "ENABLED" && attribute(item, ttl.AttributeName);
  const seconds = value && typeOf(value) === "N" ? Number(value.N) : NaN;
  return seconds >= 0 && seconds < SHOWN_TIME_MAX ? ` · its time to live ends ${time(seconds)}` : "";
}

/** Reads the item anew, because a list may be old or come from an index that lacks attributes. */
export function ItemEditor({ table, itemKey, onCopy, onDelete, ...rest }) {
  const { TableName } = table;
  const loaded = useLoad(async (options) => {
    const [Item, ttl] = await Promise.all([
      currentItem(table, itemKey, options),
      dynamodb("DescribeTimeToLive", { TableName }, options).catch(() => ({})), // only for a note
    ]);
    if (!Item) throw new Error("Somebody has deleted this item.");
    return { read: Item, note: expiryNote(Item, ttl.TimeToLiveDescription) };
  });
  if (!loaded.data)
    return html`<${Dialog} title="Edit item" isWide onClose=${rest.onClose}><${Loaded} of=${loaded} /><//>`;
  const { read, note } = loaded.data;
  const actions = (
    item,
  ) => html`<a class="button small" href=${historyHref(table, read)}>History</a>
    <button type="button" class="small" disabled=${!item} onClick=${() => onCopy(item)}>Copy item</button>
    <button type="button" class="small" onClick=${() => onDelete(read)}>Delete item</button>`;
  const conflictOf = (stored, item) => {
    if (stored === null) return "Somebody has deleted the item since you opened it.";
    const changes = stored ? describeChanges(read, stored, conflictingPaths(stored, read, item)) : "";
    return `Somebody has changed what you edited since you opened the item. ${changes}`;
  };
  return html`<${Editing} table=${table} title="Edit item" start=${read} isKeyLocked note=${note} actions=${actions}
    read=${read} ...${rest}
    callOf=${(item) => updateCall(table, read, item)}
    conflictOf=${conflictOf} />`;
}
