// The form of an item: a row for each attribute, with a field that fits its type.
import { bytes, count, plural } from "../../format.js";
import { html, useLayoutEffect, useRef, useState } from "../../lib.js";
import { ErrorBox, useAction } from "../../ui.js";
import { FileButton, download } from "./disk.js";
import { blankMember, emptied, hasMembers, retyped, valueOf } from "./logic/drafts.js";
import {
  ITEM_BYTES_MAX,
  InputError,
  TYPE_NAMES,
  attempt,
  base64Bytes,
  cut,
  isShownHex,
  toBase64,
  toBytes,
  toHex,
} from "./logic/values.js";

/** A field with more characters makes typing slow, so it opens only on request. */
const FIELD_CHARACTERS_MAX = 8000;
const PREVIEW_CHARACTERS = 240;
const MEMBERS_AT_ONCE = 50;

function TextBox({ label, text, isLocked, isKey, onChange }) {
  const [isForced, setForced] = useState(false);
  // In a key, Enter neither adds a line break nor saves. A field of one line would drop those that a key has already.
  const hasHadLines = useRef(false);
  hasHadLines.current ||= /[\r\n]/.test(text);
  if (isKey && !hasHadLines.current) {
    return html`<input type="text" aria-label=${label} dir="auto" autocomplete="off" autocapitalize="off"
      spellcheck=${false} readonly=${isLocked} value=${text} onInput=${({ target }) => onChange(target.value)}
      onKeyDown=${(event) => event.key === "Enter" && event.preventDefault()} />`;
  }
  if (text.length > FIELD_CHARACTERS_MAX && !isForced) {
    return html`<p class="excerpt mono" dir="auto">${cut(text, PREVIEW_CHARACTERS)}</p>
      <div class="row">
        <small class="muted">${count(text.length)} characters</small>
        <button type="button" class="small" aria-label=${`Show all of ${label}`}
          onClick=${() => setForced(true)}>Show all</button>
      </div>`;
  }
  // A browser turns the carriage returns of a field into line feeds.
  const hasReturns = text.includes("\r");
  const rows = Math.min(8, Math.max(text.split("\n", 8).length, Math.ceil(text.length / 56)));
  const onInput = ({ target }) => {
    setForced(true);
    onChange(target.value);
  };
  return html`<textarea aria-label=${label} rows=${rows} dir="auto" spellcheck=${false}
    readonly=${isLocked || hasReturns} value=${text} onInput=${onInput} />
    ${isKey && text.includes("\n") && html`<small class="muted">This key has a line break.</small>`}
    ${hasReturns && html`<small class="muted">This text has carriage returns. Edit it as JSON, which keeps them.</small>`}`;
}

function Binary({ label, draft, isLocked, onChange }) {
  const { value, problem } = attempt(() => valueOf(draft).B);
  const isHex = draft.isHex || isShownHex(draft.content);
  const isValid = !problem && /^[A-Za-z0-9+/]*={0,2}$/.test(value) && value.length % 4 === 0;
  const upload = useAction(async (file) => {
    if (file.size > ITEM_BYTES_MAX)
      throw new InputError(
        `${file.name} has ${count(file.size)} bytes. A whole item has at most ${count(ITEM_BYTES_MAX)}.`,
      );
    onChange({ ...draft, isHex: false, content: toBase64(new Uint8Array(await file.arrayBuffer())) });
  });
  const respell = () => onChange({ ...draft, isHex: !isHex, content: isHex ? value : toHex(value) });
  const other = isHex ? "base64" : "hex";
  return html`<${TextBox} key=${upload.isBusy} label=${label} text=${draft.content} isLocked=${isLocked}
    onChange=${(content) => onChange({ ...draft, content })} />
    <div class="row">
      <small class="muted">${isValid && `${bytes(base64Bytes(value))} in `}${isHex ? "hex" : "base64"}</small>
      <button type="button" class="small" aria-label=${`Show as ${other}: ${label}`} disabled=${!isValid}
        onClick=${respell}>Show as ${other}</button>
      <button type="button" class="small" aria-label=${`Download ${label}`} disabled=${!isValid}
        onClick=${() => download(`${label}.bin`, toBytes(value))}>Download</button>
      ${!isLocked && html`<${FileButton} label="Upload" name=${`Upload ${label}`} look="small" onFile=${upload.run} />`}
    </div>
    <${ErrorBox} error=${upload.error} />`;
}

function Scalar({ label, draft, isLocked, isKey, onChange }) {
  const set = (content) => onChange({ ...draft, content });
  switch (draft.type) {
    case "S":
      return html`<${TextBox} label=${label} text=${draft.content} isLocked=${isLocked} isKey=${isKey} onChange=${set} />
        ${
          draft.content.length > FIELD_CHARACTERS_MAX &&
          html`<div><button type="button" class="small" aria-label=${`Download ${label}`}
            onClick=${() => download(`${label}.txt`, draft.content)}>Download</button></div>`
        }`;
    case "N":
      return html`<input type="text" class="mono" aria-label=${label} autocomplete="off" readonly=${isLocked}
        value=${draft.content} onInput=${({ target }) => set(target.value)} />`;
    case "B":
      return html`<${Binary} ...${{ label, draft, isLocked, onChange }} />`;
    case "BOOL":
      return html`<select aria-label=${label} value=${String(draft.content)}
        onChange=${({ target }) => set(target.value === "true")}>
        <option>true</option><option>false</option>
      </select>`;
    default:
      return html`<span class="muted note">null</span>`;
  }
}

function TypeQuestion({ draft, label, onChange }) {
  const [type, wanted] = [draft.type, draft.wantedType].map((each) => TYPE_NAMES[each]);
  return html`<div class="notice warn" role="alert">
    <div>The type ${wanted} cannot hold the value of <bdi>${label}</bdi>.</div>
    <div class="row">
      <button type="button" onClick=${() => onChange(retyped(draft, draft.type))}>Keep the ${type}</button>
      <button type="button" onClick=${() => onChange(emptied(draft, draft.wantedType))}>Discard the value</button>
    </div>
  </div>`;
}

function Member({ draft, label, within, keyRole, isKey, isKeyLocked, isTop, onChange, onRemove }) {
  const row = useRef(null);
  const [isOpen, setOpen] = useState(draft.isNew || (isTop && draft.content.length <= 8));
  useLayoutEffect(() => void (draft.isNew && row.current.querySelector("input, select, textarea").focus()), []);
  const isSet = within.length === 2;
  const setType = ({ target }) => {
    onChange(retyped(draft, target.value));
    setOpen(true);
  };
  const answer = (changed) => {
    onChange(changed);
    row.current.querySelector("select").focus();
  };
  const name = html`<input type="text" class="mono" aria-label=${`Name of ${label}`} placeholder="name"
    autocomplete="off" autocapitalize="off" dir="auto"
    readonly=${Boolean(keyRole)} value=${draft.name}
      onInput=${({ target }) => onChange({ ...draft, name: target.value })} />`;
  const type = html`<select aria-label=${`Type of ${label}`} disabled=${Boolean(keyRole)} value=${draft.wantedType ?? draft.type}
    onChange=${setType}>
    ${Object.entries(TYPE_NAMES).map(([value, text]) => html`<option value=${value}>${text}</option>`)}
  </select>`;
  return html`<div ref=${row} class="attribute ${isSet ? "of-set" : within === "L" ? "of-list" : ""}">
      ${within === "M" && name}${!isSet && type}
      <div class="content">
        ${
          hasMembers(draft.type)
            ? html`<button type="button" class="link note" aria-expanded=${String(Boolean(isOpen))}
              onClick=${() => setOpen(!isOpen)}>
              ${plural(draft.content.length, "member")}<span class="unseen"> of ${label}</span>
            </button>`
            : html`<${Scalar} label=${label} draft=${draft} isLocked=${Boolean(keyRole) && isKeyLocked}
              isKey=${isKey} onChange=${onChange} />`
        }
      </div>
      ${
        keyRole
          ? html`<small class="muted note">${keyRole === "HASH" ? "Partition key" : "Sort key"}</small>`
          : html`<button type="button" class="link note" aria-label=${`Remove ${label}`}
            onClick=${onRemove}>Remove</button>`
      }
    </div>
    ${draft.wantedType && html`<${TypeQuestion} draft=${draft} label=${label} onChange=${answer} />`}
    ${hasMembers(draft.type) && isOpen &&
      html`<div class="nested"><${Members} draft=${draft} path=${label} onChange=${onChange} /></div>`}`;
}

/**
 * The rows of a map, list or set. For an item itself, `keys` are the table's, and its first members.
 * `keyNames` has those of its indexes too.
 */
export function Members({ draft, path = "", keys = [], keyNames = [], isKeyLocked, onChange }) {
  const [shown, setShown] = useState(MEMBERS_AT_ONCE);
  const adder = useRef(null);
  const set = (content) => onChange({ ...draft, content });
  const rows = draft.content.flatMap((member, place) => {
    if (place >= shown && !member.isNew) return [];
    const label =
      draft.type === "M" ? `${path}${path && "."}${cut(member.name, 60) || "new attribute"}` : `${path}[${place}]`;
    const onRemove = () => {
      set(draft.content.toSpliced(place, 1));
      adder.current.focus();
    };
    return html`<${Member} key=${member.id} draft=${member} label=${label} within=${draft.type} isTop=${!path}
      keyRole=${keys[place]?.role} isKey=${keyNames.includes(member.name)}
      isKeyLocked=${isKeyLocked} onChange=${(changed) => set(draft.content.with(place, changed))} onRemove=${onRemove} />`;
  });
  const hidden = draft.content.length - rows.length;
  return html`<div class="attributes">
    ${rows}
    <div class="row">
      <button ref=${adder} type="button" class="small" onClick=${() => set([...draft.content, blankMember(draft.type)])}>
        ${path ? html`Add member<span class="unseen"> to ${path}</span>` : "Add attribute"}
      </button>
      ${hidden > 0 && html`<button type="button" class="small"
        onClick=${() => setShown(shown * 2)}>Show more (${count(hidden)} left)</button>`}
    </div>
  </div>`;
}
