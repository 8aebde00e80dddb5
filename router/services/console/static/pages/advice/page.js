// What `quorate advise` prints: `#/advice` for everything, `#/advice/TABLE` for one table.
import { admin, endpoint } from "../../api.js";
import { bytes, duration, percent, plural, time } from "../../format.js";
import { html, useId, useState } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { addStyles, Badge, Card, Code, Empty, ErrorBox, Loaded, Notice, PageHead, Select, Table, useAction, useLoad } from "../../ui.js";
import { AllCosts, TableCosts } from "./costs.js";

await addStyles(new URL("page.css", import.meta.url));

const DAY_S = 86_400;
const DAYS = [1, 3, 7, 14, 30];
const USUAL_DAYS = 7;
const PAGES_AT_ONCE = 3;
const FINDINGS_AT_ONCE = 20;
const PRICES_BYTES_MAX = 64 * 1024;
const UNKNOWN = "–";

/** The chosen price list outlives a visit to another page. */
let chosenPrices = null;

/** Add the next few pages to what is there. */
async function withMore(known, request, options) {
  let advice = known;
  for (let i = 0; i < PAGES_AT_ONCE && (!advice || advice.next_after); i++) {
    const page = await admin("Advise", { ...request, after: advice?.next_after ?? "" }, options);
    const joined = (name) => [...(advice?.[name] ?? []), ...page[name]];
    advice = { ...page, nodes: joined("nodes"), tables: joined("tables"), findings: joined("findings") };
  }
  return advice;
}

export default function Advice({ path: [table = ""], query }) {
  const days = DAYS.includes(Number(query.days)) ? Number(query.days) : USUAL_DAYS;
  const [prices, setPrices] = useState(chosenPrices);
  const request = { table_name: table, days, prices: prices?.text ?? "", endpoint_url: endpoint };
  const first = useLoad((options) => withMore(null, request, options), [table, days, prices]);
  const link = (name) => href(name ? ["advice", name] : ["advice"], { days: query.days });
  const chooseDays = (chosen) => navigate(table ? ["advice", table] : ["advice"], { days: chosen });
  return html`<${PageHead}
      title=${table ? `Advice on ${table}` : "Advice"}
      crumbs=${table ? [["Advice", link("")]] : []}
      about="What needs attention here, and what the same traffic would cost on AWS."
    />
    <div class="row fields">
      <${Select} label="Traffic of the last" value=${days} onChange=${chooseDays}
        options=${DAYS.map((each) => [each, plural(each, "day")])} />
      <${PriceFile} prices=${prices} onChange=${(chosen) => setPrices((chosenPrices = chosen))} />
    </div>
    <${Loaded} of=${first}>
      ${(advice) => html`<${Report} key=${advice} first=${advice} request=${request} link=${link} />`}
    <//>`;
}

function PriceFile({ prices, onChange }) {
  const id = useId();
  const read = useAction(async (input) => {
    const [file] = input.files;
    if (!file) return;
    try {
      if (file.size > PRICES_BYTES_MAX) throw new Error("The price list cannot be used: it is larger than 64 KB.");
      const content = new Uint8Array(await file.arrayBuffer());
      const text = new TextDecoder({ 255: "utf-16le", 254: "utf-16be" }[content[0]] ?? "utf-8").decode(content);
      onChange({ name: file.name, text: text || " " }); // no text at all would mean the list that ships
    } finally {
      input.value = "";
    }
  });
  return html`<div class="field">
      <label for=${id}>Another price list</label>
      <input id=${id} type="file" accept=".json,application/json" onChange=${(event) => read.run(event.target)} />
    </div>
    ${prices && html`<button type="button" onClick=${() => onChange(null)}>Stop using ${prices.name}</button>`}
    <${ErrorBox} error=${read.error} />`;
}

function Report({ first, request, link }) {
  const [advice, setAdvice] = useState(first);
  const more = useAction(async () => setAdvice(await withMore(advice, request)));
  const [start, end] = [advice.start_ms / 1000, advice.end_ms / 1000];
  const isUnsure = advice.tables.some((table) => table.costs.some((cost) => cost.is_unsure));
  return html`${advice.notes.map((note) => html`<${Notice}>${note}<//>`)}
    ${advice.next_after &&
    html`<${Notice} tone="warn">
      This is not all: ${plural(advice.tables_left, "table")} more to look at.${" "}
      <button type="button" disabled=${more.isBusy} onClick=${more.run}>Go on</button>
    <//>`}
    <${ErrorBox} error=${more.error} />
    <${Findings} findings=${advice.findings} />
    ${advice.nodes.length > 0 && html`<${Nodes} nodes=${advice.nodes} />`}
    <${Card} title="Cost on AWS">
      <div class="stack">
        <p>
          The traffic from ${time(start)} to ${time(end)} (${duration(end - start)}), at the prices of${" "}
          ${advice.prices_date} in ${advice.prices_region}.${isUnsure && " A question mark stands for an unsure price."}
        </p>
        ${request.table_name
          ? advice.tables.map((table) => html`<${TableCosts} table=${table} currency=${advice.currency} />`)
          : html`<${AllCosts} tables=${advice.tables} currency=${advice.currency} link=${link} />`}
        <p class="muted">Left out: ${advice.left_out.join("; ")}.</p>
      </div>
    <//>`;
}

function Findings({ findings }) {
  const [shown, setShown] = useState(FINDINGS_AT_ONCE);
  const ordered = [...findings].sort((a, b) => b.is_urgent - a.is_urgent);
  return html`<${Card} title="What to do">
    <div class="stack">
      ${ordered.length === 0 && html`<${Empty}>Nothing to advise.<//>`}
      ${ordered.slice(0, shown).map((finding) => html`<${Finding} finding=${finding} />`)}
      ${ordered.length > shown &&
      html`<div>
        <button type="button" onClick=${() => setShown(shown + FINDINGS_AT_ONCE)}>Show more (${ordered.length - shown} left)</button>
      </div>`}
    </div>
  <//>`;
}

function Finding({ finding }) {
  const isHot = finding.kind === "hot_partition_key";
  const keys = finding.keys.map((key) => html`<code><bdi>${key}</bdi></code>`);
  return html`<article class="finding" aria-label=${finding.title}>
    <h3>${finding.is_urgent && html`<${Badge} tone="bad">Urgent<//> `}${finding.title}</h3>
    <p>${finding.reason}</p>
    ${keys.length > 0 && html`<p class="row">${isHot ? "Partition key" : "Most throttled keys"}: ${keys}</p>`}
    ${isHot && !keys.length &&
    html`<p class="muted">The key's name needs the permissions <code>quorate:HotPartitions</code> and <code>dynamodb:Scan</code>.</p>`}
    <${Code} text=${finding.command} />
  </article>`;
}

function Nodes({ nodes }) {
  const known = (value, show) => (value == null ? UNKNOWN : show(value));
  // Rounded down, as findings have it.
  const left = (seconds) => duration(seconds < 2 * DAY_S ? seconds : seconds - (seconds % DAY_S));
  const full = (node) => (node.full_in_s == null ? known(node.growth_bytes_day, () => "not filling") : left(node.full_in_s));
  const columns = [
    { title: "Node", cell: (node) => node.name },
    { title: "Idle CPU", isNumber: true, cell: (node) => known(node.busy, (busy) => percent(1 - busy)) },
    { title: "Data", isNumber: true, cell: (node) => known(node.stored_bytes, bytes) },
    { title: "Free", isNumber: true, cell: (node) => known(node.free_bytes, bytes) },
    { title: "Disk full in", isNumber: true, cell: full },
  ];
  return html`<${Card} title="Nodes"><${Table} label="Headroom of nodes" columns=${columns} rows=${nodes} /><//>`;
}
