// Items as rows, and the pages of a read.
import { count, plural } from "../../format.js";
import { useKept } from "../../kept.js";
import { html } from "../../lib.js";
import { Table, useLoad } from "../../ui.js";
import { TYPE_NAMES, attribute, cut, preview, typeOf } from "./logic/values.js";

const COLUMNS_MAX = 30;

export const Value = ({ value }) =>
  value
    ? html`<bdi class="clip value ${typeOf(value)}" title=${TYPE_NAMES[typeOf(value)]}>${preview(value)}</bdi>`
    : null;

/** `first` names the leftmost attributes, and `lead` has columns in front of them. The first attribute opens its item. */
export function ItemGrid({ label = "Items", items, first = [], lead = [], onOpen, empty }) {
  const others = [...new Set(items.flatMap(Object.keys))].sort();
  const names = [...new Set([...first, ...others])];
  const columns = names.slice(0, COLUMNS_MAX).map((name, place) => ({
    title: html`<bdi class="clip">${cut(name, 80).trim() || JSON.stringify(name)}</bdi>`,
    isNumber: place > 0 && items.every((item) => typeOf(attribute(item, name) ?? { N: "" }) === "N"),
    cell: (item) => {
      const found = attribute(item, name);
      const value = found ? html`<${Value} value=${found} />` : "–";
      if (place || !onOpen) return found && value;
      const key = (first.length ? first : [name]).map((each) => preview(attribute(item, each) ?? { S: "" }, 40));
      return html`<button type="button" class="link" aria-label=${`Open ${key.join(", ")}`}
        onClick=${() => onOpen(item)}>${value}</button>`;
    },
  }));
  return html`<div class="item-grid"><${Table} label=${label} columns=${[...lead, ...columns]} rows=${items}
    pageSize=${Math.max(items.length, 1)} empty=${empty} /></div>
    ${names.length > COLUMNS_MAX &&
      html`<small class="muted">The list leaves out ${plural(names.length - COLUMNS_MAX, "attribute")}. Open an item to see them all.</small>`}`;
}

/**
 * The pages of one read, one at a time. `read(start, options)` returns `{items, next}`, where `next` is the following start.
 * Returns a state of `useLoad` with `number`, and with `previous` and `next` where there is such a page.
 * With the name `keptAs`, Back returns to the same page.
 */
export function usePages(read, keptAs) {
  const [starts, setStarts] = useKept(keptAs, [undefined]);
  const page = useLoad((options) => read(starts.at(-1), options), [starts]);
  return {
    ...page,
    number: starts.length,
    previous: starts.length > 1 ? () => setStarts(starts.slice(0, -1)) : undefined,
    next: page.data?.next ? () => setStarts([...starts, page.data.next]) : undefined,
  };
}

/** What to say of a page without items. Only a filter that has matched nothing for long, or a deletion, leads to one. */
export function whyEmpty({ number, next }) {
  if (next) return "Nothing has matched so far. The next page reads on.";
  return number > 1 ? "No further items." : "No items.";
}

/** The buttons are never disabled or removed while a page loads, so the keyboard keeps its place. */
export function Pager({ pages: { number, previous, next } }) {
  return (
    (previous || next) &&
    html`<div class="pager">
    <span class="muted">Page ${count(number)}</span>
    <button type="button" aria-disabled=${String(!previous)} onClick=${previous}>Previous</button>
    <button type="button" aria-disabled=${String(!next)} onClick=${next}>Next</button>
  </div>`
  );
}
