// The components and hooks that pages share. `chart.js` has the chart.
import { count } from "./format.js";
import { html, useEffect, useId, useLayoutEffect, useRef, useState } from "./lib.js";
import { addHold } from "./route.js";

/**
 * Load something now, when `inputs` change, and every `everyMs` while the tab is visible.
 * `load` gets `{signal}`. Returns `{data, error, isLoading, reload}`; `data` outlives a failed reload.
 */
export function useLoad(load, inputs = [], { everyMs = 0 } = {}) {
  const [state, setState] = useState({ inputs, isLoading: true });
  const [round, setRound] = useState(0);
  const isCurrent = (of) => of.inputs.every((input, i) => Object.is(input, inputs[i]));
  useLayoutEffect(() => {
    const control = new AbortController();
    let timer;
    const run = async () => {
      let outcome;
      try {
        outcome = { data: await load({ signal: control.signal }) };
      } catch (error) {
        outcome = { error };
      }
      if (control.signal.aborted) return;
      const isDenied = outcome.error?.isDenied;
      setState((old) => ({ data: isCurrent(old) && !isDenied ? old.data : undefined, ...outcome, inputs, isLoading: false }));
      if (everyMs && !isDenied) wait();
    };
    const wait = () => (timer = setTimeout(() => (document.hidden ? wait() : run()), everyMs));
    run();
    return () => {
      control.abort();
      clearTimeout(timer);
    };
  }, [...inputs, round]);
  return { ...(isCurrent(state) ? state : { isLoading: true }), reload: () => setRound((n) => n + 1) };
}

/** For what a button does: `{run, isBusy, error}`. `run` ignores calls while it is busy, and never throws. */
export function useAction(action) {
  const [state, setState] = useState({ isBusy: false });
  const isRunning = useRef(false);
  const run = async (...values) => {
    if (isRunning.current) return;
    isRunning.current = true;
    setState({ isBusy: true });
    try {
      await action(...values);
      setState({ isBusy: false });
    } catch (error) {
      setState({ isBusy: false, error });
    }
    isRunning.current = false;
  };
  return { ...state, run };
}

/** Keep the user on the page while `isOn()`, as `addHold` does. */
export function useHold(isOn, onRefused) {
  const hold = useRef({}).current;
  Object.assign(hold, { isOn, onRefused });
  useLayoutEffect(() => addHold(hold), []);
}

/** Load a page's own style sheet: `await addStyles(new URL("page.css", import.meta.url))` at the top of its module. */
export function addStyles(url) {
  return new Promise((resolve) => {
    const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: url });
    link.onload = link.onerror = resolve;
    document.head.append(link);
  });
}

/** The heading of a page, and the tab's title. `crumbs` are `[text, link]`; children are its buttons. */
export function PageHead({ title, crumbs = [], about, children }) {
  useLayoutEffect(() => void (document.title = `${title} · Quorate`), [title]);
  return html`<div class="page-head">
    <div>
      ${crumbs.length > 0 &&
      html`<nav class="crumbs" aria-label="Breadcrumb">${crumbs.map(([text, link]) => html`<a href=${link}>${text}</a>`)}</nav>`}
      <h1>${title}</h1>
      ${about && html`<p class="muted">${about}</p>`}
    </div>
    <div class="row">${children}</div>
  </div>`;
}

/** A section with an optional `title` (an h2) and `actions` beside it. */
export function Card({ title, actions, children }) {
  return html`<section class="card">
    ${(title || actions) && html`<div class="card-head">${title && html`<h2>${title}</h2>`}<div class="row">${actions}</div></div>`}
    ${children}
  </section>`;
}

/** `tone` is good, warn, bad or info; without one it is grey. */
export const Badge = ({ tone = "", children }) => html`<span class="badge ${tone}">${children}</span>`;
export const Notice = ({ tone = "info", children }) => html`<div class="notice ${tone}" role="status">${children}</div>`;
export const Empty = ({ children }) => html`<p class="empty">${children}</p>`;
export const Loading = () => html`<p class="empty loading" role="status">Loading…</p>`;

/** An error with its code and text; nothing for none. */
export function ErrorBox({ error, onRetry }) {
  if (!error) return null;
  return html`<div class="notice bad" role="alert">
    <div>${typeof error.code === "string" && html`<strong>${error.code}</strong> `}${error.message ?? String(error)}</div>
    ${onRetry && html`<button type="button" onClick=${onRetry}>Try again</button>`}
  </div>`;
}

/** What every write says whose error has `isOutcomeUnknown`, so that nobody repeats it blindly. */
export const LostAnswer = () => html`<${Notice} tone="warn">An attempt got no clear answer, so it may have taken effect.<//>`;

/** Shows a state of `useLoad`: `<${Loaded} of=${state}>${(data) => ...}<//>`. */
export function Loaded({ of, children }) {
  return html`<${ErrorBox} error=${of.error} onRetry=${of.reload} />
    ${of.data !== undefined ? children(of.data) : of.isLoading && html`<${Loading} />`}`;
}

/** Names and values: `items` are `[name, value]`; false ones are left out. */
export function Facts({ items }) {
  return html`<dl class="facts">
    ${items.filter(Boolean).map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}
  </dl>`;
}

/**
 * A table that shows `pageSize` rows at a time. A column is `{title, cell(row), isNumber, sortBy(row)}`.
 * `label` names it for screen readers and tests. With `onMore`, the last page offers to load further rows.
 */
export function Table({ label, columns, rows, rowKey, pageSize = 25, empty = "Nothing here.", onMore }) {
  const [wanted, setPage] = useState(0);
  const [order, setOrder] = useState(null);
  const sortBy = order && columns[order.at]?.sortBy;
  const compare = (a, b) => (sortBy(a) < sortBy(b) ? -order.sign : sortBy(a) > sortBy(b) ? order.sign : 0);
  const sorted = sortBy ? [...rows].sort(compare) : rows;
  const last = Math.max(0, Math.ceil(rows.length / pageSize) - 1);
  const page = Math.min(wanted, last);
  const first = page * pageSize;
  const shown = sorted.slice(first, first + pageSize);
  const head = (column, at) => {
    const sign = order?.at === at ? order.sign : 0;
    const sort = () => {
      setOrder({ at, sign: -sign || (column.isNumber ? -1 : 1) });
      setPage(0);
    };
    return html`<th scope="col" class=${column.isNumber ? "number" : ""} aria-sort=${{ 1: "ascending", "-1": "descending" }[sign]}>
      ${column.sortBy ? html`<button type="button" class="sort" onClick=${sort}>${column.title}</button>` : column.title}
    </th>`;
  };
  const next = () => {
    if (page === last) onMore();
    setPage(page + 1);
  };
  return html`${rows.length === 0
    ? html`<${Empty}>${empty}<//>`
    : html`<div class="scroll" tabindex="0" role="group" aria-label=${label}>
        <table aria-label=${label}>
          <thead><tr>${columns.map(head)}</tr></thead>
          <tbody>
            ${shown.map(
              (row, i) => html`<tr key=${rowKey ? rowKey(row) : first + i}>
                ${columns.map((column) => html`<td class=${column.isNumber ? "number" : ""}>${column.cell(row)}</td>`)}
              </tr>`,
            )}
          </tbody>
        </table>
      </div>`}
  ${(last > 0 || onMore) &&
  html`<div class="pager">
    <span class="muted">${count(first + Math.min(1, shown.length))}–${count(first + shown.length)} of ${count(rows.length)}${onMore && "+"}</span>
    <button type="button" disabled=${page === 0} onClick=${() => setPage(page - 1)}>Previous</button>
    <button type="button" disabled=${page === last && !onMore} onClick=${next}>Next</button>
  </div>`}`;
}

function Field({ label, hint, error, control }) {
  const id = useId();
  const note = error || hint;
  return html`<div class="field">
    <label for=${id}>${label}</label>
    ${control({ id, "aria-describedby": note ? `${id}-note` : undefined, "aria-invalid": error ? "true" : undefined })}
    ${note && html`<small id="${id}-note" class=${error ? "bad-text" : "muted"}>${note}</small>`}
  </div>`;
}

/** Fields take `label`, `value`, `onChange(value)`, `hint` and `error`. Other properties go to the element. */
export function TextField({ label, hint, error, onChange, ...rest }) {
  const control = (own) =>
    html`<input type="text" autocomplete="off" autocapitalize="off" spellcheck=${false} ...${own} ...${rest}
      onInput=${(event) => onChange(event.target.value)} />`;
  return html`<${Field} ...${{ label, hint, error, control }} />`;
}

export function TextArea({ label, hint, error, onChange, ...rest }) {
  const control = (own) =>
    html`<textarea rows="6" spellcheck=${false} ...${own} ...${rest} onInput=${(event) => onChange(event.target.value)} />`;
  return html`<${Field} ...${{ label, hint, error, control }} />`;
}

/** `options` are texts, or `[value, text]`. */
export function Select({ label, hint, error, onChange, options, ...rest }) {
  const pairs = options.map((option) => (Array.isArray(option) ? option : [option, option]));
  const control = (own) =>
    html`<select ...${own} ...${rest} onChange=${(event) => onChange(pairs[event.target.selectedIndex][0])}>
      ${pairs.map(([value, text]) => html`<option value=${value}>${text}</option>`)}
    </select>`;
  return html`<${Field} ...${{ label, hint, error, control }} />`;
}

export function Checkbox({ label, value, onChange, ...rest }) {
  return html`<label class="check">
    <input type="checkbox" checked=${value} ...${rest} onChange=${(event) => onChange(event.target.checked)} />${label}
  </label>`;
}

function DiscardQuestion({ onKeep, onDiscard }) {
  const keeper = useRef(null);
  useLayoutEffect(() => keeper.current.focus(), []);
  return html`<div class="notice warn" role="alert">
    <div>Discard your changes?</div>
    <div class="row">
      <button ref=${keeper} type="button" onClick=${onKeep}>Keep editing</button>
      <button type="button" onClick=${onDiscard}>Discard</button>
    </div>
  </div>`;
}

/**
 * A modal dialog, open for as long as it is rendered. Escape and Cancel call `onClose`.
 *
 * With `onSubmit` it is a form: it awaits `onSubmit({signal, isInDoubt})`, shows what that throws, and otherwise closes.
 * Meanwhile it can be neither changed nor left. With `isStoppable`, a button Stop aborts `signal`. `isInDoubt` says that
 * an earlier attempt may have taken effect.
 *
 * Escape and Back ask first if the user has typed something. `isEdited` overrules that judgement.
 */
export function Dialog({
  title, onClose, onSubmit, submitLabel = "Save", isDanger, canSubmit = true, isWide, isStoppable, isEdited, children,
}) {
  const element = useRef(null);
  const id = useId();
  // An event may come before the next drawing, and must see these as they are now.
  const now = useRef({ sending: null, hasTyped: false, isClosed: false, focused: null }).current;
  const [question, setQuestion] = useState(null);
  const [isInDoubt, setInDoubt] = useState(false);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    element.current.showModal();
    return () => {
      now.sending?.abort();
      setTimeout(() => document.activeElement === document.body && opener?.focus());
    };
  }, []);
  const close = () => {
    now.isClosed = true;
    onClose();
  };
  const submit = useAction(async () => {
    now.sending = new AbortController();
    try {
      await onSubmit({ signal: now.sending.signal, isInDoubt });
    } catch (error) {
      if (error.isOutcomeUnknown && !isStoppable) setInDoubt(true);
      throw error;
    } finally {
      now.sending = null;
    }
    close();
  });
  useLayoutEffect(() => void (!submit.isBusy && !question && now.focused?.focus()), [submit.isBusy, question]);
  const noteFocus = () => !question && (now.focused = document.activeElement);
  const isHeld = () => !now.isClosed && Boolean(now.sending || (isEdited ?? now.hasTyped));
  const ask = (leave) => {
    if (now.sending) return;
    noteFocus();
    setQuestion({ leave });
  };
  useHold(isHeld, ask);
  const escape = (event) => {
    if (event.target !== event.currentTarget || now.isClosed) return; // a file chooser's `cancel` bubbles
    event.preventDefault();
    if (!isHeld()) return close();
    // A browser lets a page refuse Escape only once in a row.
    if (!event.target.open) event.target.showModal();
    ask();
  };
  const discard = () => {
    close();
    question.leave?.();
  };
  const send = (event) => {
    event.preventDefault();
    if (!onSubmit || !canSubmit) return;
    noteFocus();
    setQuestion(null);
    submit.run();
  };
  const onInput = ({ target }) => (now.hasTyped ||= target.matches("textarea, input[type=text]"));
  const stop = () => now.sending?.abort(new Error("You pressed Stop."));
  return html`<dialog ref=${element} class=${isWide ? "wide" : ""} aria-labelledby=${id} onCancel=${escape} onClose=${escape}>
    <form class="stack" onSubmit=${send} onInput=${onInput}>
      <h2 id=${id}>${title}</h2>
      <fieldset class="contents" role="none" disabled=${submit.isBusy}>${children}</fieldset>
      <${ErrorBox} error=${submit.error} />
      ${isInDoubt && html`<${LostAnswer} />`}
      ${question && html`<${DiscardQuestion} onKeep=${() => setQuestion(null)} onDiscard=${discard} />`}
      <div class="row end">
        ${submit.isBusy && html`<span class="muted" role="status">Waiting for the answer…</span>`}
        ${submit.isBusy && isStoppable
          ? html`<button type="button" onClick=${stop}>Stop</button>`
          : html`<button type="button" disabled=${submit.isBusy} onClick=${close}>${onSubmit ? "Cancel" : "Close"}</button>`}
        ${onSubmit &&
        html`<button class=${isDanger ? "danger" : "primary"} disabled=${!canSubmit || submit.isBusy}>${submitLabel}</button>`}
      </div>
    </form>
  </dialog>`;
}

/** `tabs` are `[value, text]`; children are the panel of the chosen one. Arrow keys, Home and End choose too. */
export function Tabs({ label, tabs, value, onChange, children }) {
  const id = useId();
  const at = Math.max(0, tabs.findIndex(([each]) => each === value));
  const onKeyDown = (event) => {
    const to = { ArrowLeft: at - 1 + tabs.length, ArrowRight: at + 1, Home: 0, End: tabs.length - 1 }[event.key];
    if (to === undefined) return;
    event.preventDefault();
    event.currentTarget.children[to % tabs.length].focus();
    onChange(tabs[to % tabs.length][0]);
  };
  return html`<div class="tabs" role="tablist" aria-label=${label} onKeyDown=${onKeyDown}>
      ${tabs.map(
        ([each, text], i) => html`<button type="button" role="tab" id="${id}-${i}" aria-controls=${id}
          aria-selected=${String(i === at)} tabindex=${i === at ? 0 : -1} onClick=${() => onChange(each)}>${text}</button>`,
      )}
    </div>
    <div class="stack" id=${id} role="tabpanel" aria-labelledby="${id}-${at}">${children}</div>`;
}

async function copy(text, button) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Plain http has no clipboard API.
  const area = Object.assign(document.createElement("textarea"), { value: text, className: "unseen" });
  button.after(area);
  area.select();
  const isCopied = document.execCommand("copy");
  area.remove();
  button.focus();
  if (!isCopied) throw new Error("not copied");
}

export function CopyButton({ text, label = "Copy" }) {
  const [outcome, setOutcome] = useState("");
  useEffect(() => {
    const timer = outcome && setTimeout(() => setOutcome(""), 2000);
    return () => clearTimeout(timer);
  }, [outcome]);
  const onClick = (event) => copy(text, event.currentTarget).then(() => setOutcome("Copied"), () => setOutcome("Not copied"));
  return html`<button type="button" class="small" aria-live="polite" onClick=${onClick}>${outcome || label}</button>`;
}

/** Code or a command, with a button that copies it. */
export const Code = ({ text }) => html`<div class="code"><pre tabindex="0">${text}</pre><${CopyButton} text=${text} /></div>`;

/** A bar for a share from 0 to 1. */
export const Meter = ({ label, value, tone = "" }) => html`<progress class=${tone} aria-label=${label} max="1" value=${value} />`;
