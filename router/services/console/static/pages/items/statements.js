// PartiQL: an editor that completes names, the results, and the statements of this session.
import { admin, dynamodb } from "../../api.js";
import { plural } from "../../format.js";
import { Opener } from "../../forms.js";
import { useKept } from "../../kept.js";
import { html, useId, useLayoutEffect, useRef, useState } from "../../lib.js";
import { isPageHeld } from "../../route.js";
import { currentSession, setSession } from "../../session.js";
import { Card, Checkbox, Dialog, ErrorBox, Loading, LostAnswer, Notice, Table, TextArea, useHold, useLoad } from "../../ui.js";
import { CallCode, LongCode, currentItem } from "./call.js";
import { ItemGrid, Pager, usePages, whyEmpty } from "./grid.js";
import { complete, identifier, isRead, tableOf } from "./logic/completion.js";
import { writeJson } from "./logic/json.js";
import { explain } from "./logic/mistakes.js";
import { cut, indexesOf, keyOf, keysOf } from "./logic/values.js";
import { listTables } from "./names.js";
import { readPage } from "./reading.js";
import { ExportDialog } from "./transfer.js";

const HISTORY_MAX = 30;
const STATEMENT_CHARACTERS_MAX = 8192;
const PAGE_ITEMS = 50;

/** Statements hold users' data, so they live in the session and end with it. */
const history = () => currentSession()?.statements ?? [];

function setHistory(statements) {
  const session = currentSession();
  if (session) setSession(Object.assign(session, { statements: statements.slice(0, HISTORY_MAX) }));
}

/** The names to complete from. A user who may not list or describe tables gets fewer. */
function useKnown(text, seen) {
  const tables = useLoad(listTables).data ?? [];
  const named = tableOf(text);
  const TableName = tables.includes(named) ? named : "";
  const table = useLoad(
    async (options) => TableName && (await dynamodb("DescribeTable", { TableName }, options)).Table,
    [TableName],
  ).data;
  const keys = table ? table.AttributeDefinitions.map(({ AttributeName }) => AttributeName) : [];
  const indexes = table ? indexesOf(table).map(({ IndexName }) => IndexName) : [];
  const tableKeys = table ? keysOf(table).map(({ name }) => name) : [];
  return { tables, table, indexes, tableKeys, attributes: [...new Set([...keys, ...seen.names(named)])] };
}

function Editor({ text, known, onChange, onRun }) {
  const id = useId();
  const box = useRef(null);
  const caretToSet = useRef(null);
  const [menu, setMenu] = useState(null);
  const found = menu && complete(text, menu.caret, known);
  const isWanted = found && (menu.isAsked || found.typed || ["table", "index"].includes(found.options[0]?.kind));
  const options = isWanted ? found.options : [];
  const active = Math.min(menu?.active ?? 0, options.length - 1);
  useLayoutEffect(() => {
    if (caretToSet.current !== null)
      box.current.querySelector("textarea").setSelectionRange(caretToSet.current, caretToSet.current);
    caretToSet.current = null;
  });
  const accept = (option) => {
    caretToSet.current = found.start + option.text.length;
    onChange(text.slice(0, found.start) + option.text + text.slice(found.end));
    setMenu(null);
  };
  const onKeyDown = (event) => {
    const { key, ctrlKey, metaKey, shiftKey, isComposing, target } = event;
    const step = { ArrowDown: 1, ArrowUp: options.length - 1 }[key];
    if (isComposing) return;
    if (key === "Enter" && (ctrlKey || metaKey)) (setMenu(null), onRun());
    else if (key === " " && ctrlKey) setMenu({ caret: target.selectionStart, isAsked: true });
    else if (options.length && step !== undefined) setMenu({ ...menu, active: (active + step) % options.length });
    else if (options.length && ((key === "Tab" && !shiftKey) || (key === "Enter" && "active" in menu)))
      accept(options[active]);
    else return void (/^(Escape|Arrow|Home|End|Page)/.test(key) && setMenu(null));
    event.preventDefault();
  };
  const onType = (typed) => {
    onChange(typed);
    setMenu({ caret: box.current.querySelector("textarea").selectionStart });
  };
  return html`<div ref=${box} class="statement">
    <${TextArea} label="Statement" rows="4" autocapitalize="off" value=${text} onChange=${onType} onKeyDown=${onKeyDown}
      onBlur=${() => setMenu(null)} onClick=${() => setMenu(null)} aria-autocomplete="list"
        aria-controls=${options.length ? id : undefined}
      aria-activedescendant=${options.length ? `${id}-${active}` : undefined} />
    ${
      options.length > 0
        ? html`<div class="suggestions" id=${id} role="listbox" aria-label="Suggestions"
          onMouseDown=${(event) => event.preventDefault()}>
          ${options.map(
            (option, place) => html`<span id="${id}-${place}" class="mono clip" role="option" title=${option.kind}
            aria-selected=${String(place === active)} onClick=${() => accept(option)}>${option.text}</span>`,
          )}
        </div>`
        : html`<small class="suggestions muted">Tab takes a suggestion, Ctrl+Space asks for one, and Ctrl+Enter runs the statement.</small>`
    }
  </div>`;
}

const describe = (text, options) => admin("DescribeStatement", { statement: text.trim() }, options);

/** The API has one error for a missing item and for a false condition. Asking it for the item would need a permission. */
async function whyNotMet(text, options) {
  const { equalities } = await describe(text, options);
  const { Table } = await dynamodb("DescribeTable", { TableName: tableOf(text) }, options);
  const item = await currentItem(Table, keyOf(Table, equalities), options);
  return item ? "An item has this key, but the rest of the WHERE clause is false for it." : "No item has this key.";
}

/** Return what the console can add to the `error` that a statement got, or "". */
async function causeOf(text, error, known, options) {
  if (error.code === "ConditionalCheckFailedException") {
    return whyNotMet(text, options).catch(() => "Either no item has this key, or the rest of the WHERE clause is false.");
  }
  if (!["ValidationException", "ResourceNotFoundException"].includes(error.code)) return "";
  const { mistake } = error.code === "ValidationException" ? await describe(text, options) : {};
  return explain(text, error, known, mistake);
}

/** The results of `call`, which was made from `text`. `isCurrent` tells that the editor still shows it. */
function Results({ run: { call, text, tableKeys }, isCurrent, known, seen }) {
  const { request } = call;
  const [opened, setOpened] = useState(null);
  const [news, setNews] = useState("");
  const pages = usePages(async (start, options) => {
    const page = await readPage(call, start, options);
    seen.add(tableOf(text), page.items);
    return page;
  });
  const { items, units } = pages.data ?? {};
  const first = tableKeys.filter((name) => items?.some((item) => Object.hasOwn(item, name)));
  const reads = isRead(request.Statement);
  useHold(() => !reads && pages.isLoading);
  const cost = `${units} capacity ${units === 1 ? "unit" : "units"} consumed`;
  const { error } = pages;
  const cause = useLoad(async (options) => error && causeOf(text, error, known, options), [error, known.tables.length]);
  const explained = error && {
    code: error.code,
    message: html`${error.message}<div aria-busy=${String(cause.isLoading)}>${cause.data}</div>`,
  };
  const hint = reads && items?.length === 0 && explain(text, {}, known);
  // A user who may not describe the table can still export what a statement returns.
  const table = known.table || { TableName: tableOf(text), KeySchema: [] };
  const actions = reads && items && html`<${Opener} label="Export" disabled=${!isCurrent}>
    ${(close) => html`<${ExportDialog} table=${table} call=${call} chosen=${[]} onDone=${setNews} onClose=${close} />`}
  <//>`;
  // No button repeats a failed statement: a write that got no answer may have happened.
  return html`<${Card} title="Result" actions=${actions}>
    <${ErrorBox} error=${explained} />
    ${!reads && error?.isOutcomeUnknown && html`<${LostAnswer} />`}
    ${hint && html`<${Notice}>${hint}<//>`}
    ${news && html`<${Notice} tone="good">${news}<//>`}
    ${actions && !isCurrent && html`<${Notice}>The statement has changed since this run. Run it to export its items.<//>`}
    ${pages.isLoading && html`<${Loading} />`}
    ${items && (reads ? html`<p class="muted"
      role="status">${plural(items.length, "item")} returned · ${cost}</p>` : html`<${Notice}
      tone="good">The statement has run · ${cost}<//>`)}
    ${
      items &&
      (reads || items.length > 0) &&
      html`<${ItemGrid} items=${items} first=${first} onOpen=${setOpened}
        empty=${whyEmpty(pages)} />`
    }
    <${Pager} pages=${pages} />
    ${opened && html`<${Dialog} title="Item" isWide onClose=${() => setOpened(null)}><${LongCode}
      text=${writeJson(opened, "")} /><//>`}
  <//>`;
}

export function Statements({ tableName, seen }) {
  const [text, setText] = useKept(`statement on ${tableName}`, tableName ? `SELECT * FROM ${identifier(tableName)}` : "");
  const [isConsistent, setConsistent] = useKept("statement is consistent", false);
  const [run, setRun] = useState({ round: 0 });
  const known = useKnown(text, seen);
  const Statement = text.trim();
  const reading = isRead(Statement) && { Limit: PAGE_ITEMS, ...(isConsistent && { ConsistentRead: true }) };
  const call = { operation: "ExecuteStatement", request: { Statement, ...reading, ReturnConsumedCapacity: "TOTAL" } };
  const onRun = () => {
    if (!Statement || isPageHeld()) return; // a write is on its way
    if (Statement.length <= STATEMENT_CHARACTERS_MAX) setHistory([...new Set([Statement, ...history()])]);
    setRun({ call, text, tableKeys: known.tableKeys, round: run.round + 1 });
  };
  const clear = () => {
    setHistory([]);
    setRun({ ...run });
  };
  const columns = [
    {
      title: "Statement",
      cell: (each) =>
        html`<button type="button" class="link mono wrap" onClick=${() => setText(each)}>${cut(each, 200)}</button>`,
    },
  ];
  return html`<${Card}>
      <${Editor} text=${text} known=${known} onChange=${setText} onRun=${onRun} />
      <div class="toolbar">
        <${Checkbox} label="Strongly consistent" value=${isConsistent} onChange=${setConsistent} />
        <button type="button" class="primary" disabled=${!Statement}
          onClick=${onRun}>Run</button>
      </div>
      <${CallCode} of=${Statement ? { value: call } : { problem: "There is no statement yet." }} />
    <//>
    ${run.call && html`<${Results} key=${run.round} run=${run} known=${known} seen=${seen}
      isCurrent=${JSON.stringify(call) === JSON.stringify(run.call)} />`}
    ${
      history().length > 0 &&
      html`<${Card} title="History" actions=${html`<button type="button" class="small" onClick=${clear}>Clear</button>`}>
      <${Table} label="History" columns=${columns} rows=${history()} pageSize=${10} />
    <//>`
    }`;
}
