// The names of all tables, and a list to find one in.
import { dynamodb } from "../../api.js";
import { plural } from "../../format.js";
import { useKept } from "../../kept.js";
import { html } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Card, Loaded, Table, TextField } from "../../ui.js";

/** One call for each hundred tables. */
export async function listTables(options) {
  const names = [];
  let last;
  do {
    const page = await dynamodb("ListTables", { ExclusiveStartTableName: last }, options);
    names.push(...page.TableNames);
    last = page.LastEvaluatedTableName;
  } while (last);
  return names;
}

/**
 * `names` is a state of `useLoad`; each name links to `#/PAGE/NAME`.
 * Enter opens the only match, or else the name as typed: a user may have rights to a table but not to the list.
 */
export function TableList({ page, names, columns = [], actions }) {
  const [filter, setFilter] = useKept("table name", "");
  const wanted = filter.trim();
  const rows = (names.data ?? []).filter((name) => name.toLowerCase().includes(wanted.toLowerCase()));
  const open = (event) => {
    event.preventDefault();
    if (wanted && (rows.length < 2 || rows.includes(wanted))) navigate([page, rows.length === 1 ? rows[0] : wanted]);
  };
  const link = {
    title: "Name",
    cell: (name) => html`<a class="clip" title=${name} href=${href([page, name])}>${name}</a>`,
  };
  return html`<${Card}>
    <div class="toolbar">
      <form class="finder" onSubmit=${open}>
        <${TextField} label="Find a table" type="search" value=${filter} onChange=${setFilter} />
      </form>
      <div class="row">${names.data &&
        html`<span class="muted" role="status">${plural(rows.length, "table")}</span>`}${actions}</div>
    </div>
    <${Loaded} of=${names}>
      ${() => html`<${Table} key=${wanted} label="Tables" pageSize=${20} columns=${[link, ...columns]} rows=${rows}
        rowKey=${(name) => name}
        empty=${wanted ? "No table has this in its name." : "There are no tables yet."} />`}
    <//>
  <//>`;
}
