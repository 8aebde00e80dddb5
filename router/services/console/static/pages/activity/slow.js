// The slow requests of all routers, the newest first. It is loaded only when asked, since each call asks every router.
import { admin } from "../../api.js";
import { count, plural, time } from "../../format.js";
import { html, useState } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Badge, Card, Code, Dialog, ErrorBox, Facts, Loaded, Meter, Notice, Table, TextField, useAction, useLoad } from "../../ui.js";

const CAUSES = {
  router: "Router busy",
  admission: "Admission queue",
  catalog: "Catalog",
  memory: "Memory budget",
  decoding: "Decoding",
  node: "Storage node",
  "full-disks": "Full disks",
  backoff: "Back-off",
  conflict: "Conflict",
  other: "Other work",
};
const REQUEST_ID = /^[0-9A-Z]{52}$/;

const ms = (number) => html`<span class="nowrap">${count(number)} ms</span>`;
const cause = (name) => CAUSES[name] ?? name;
const firstOf = (first, total) => (total > 1 ? `${first} +${total - 1}` : first);
const callerOf = (request) => request.caller.split(":").slice(5).join(":") || request.source_ip || "–";

const Outcome = ({ error }) => html`<${Badge} tone=${error ? "warn" : "good"}>${error.replace(/Exception$/, "") || "OK"}<//>`;

const PARTITIONS = [
  { title: "Partition", cell: (each) => each.group },
  { title: "Table", cell: ({ table }) => (table ? html`<a class="clip" href=${href(["tables", table])}>${table}</a>` : "–") },
  { title: "Index", cell: (each) => each.index || "–" },
  { title: "Attempts", isNumber: true, cell: (each) => count(each.attempts) },
];
const WAITS = [
  { title: "After", isNumber: true, cell: (wait) => ms(wait.at_ms) },
  { title: "Took", isNumber: true, cell: (wait) => ms(wait.ms) },
  { title: "Waited for", cell: (wait) => html`<span class="nowrap">${wait.node || cause(wait.cause)}</span>` },
  { title: "Partition", cell: (wait) => wait.group || "–" },
  { title: "Outcome", cell: (wait) => wait.outcome || "–" },
];

function Details({ request, onClose }) {
  const spent = [
    { title: "Time went to", cell: (part) => html`<span class="nowrap">${cause(part.cause)}</span>` },
    { title: "Share", cell: (part) => html`<${Meter} label=${cause(part.cause)} value=${part.ms / request.duration_ms} />` },
    { title: "Took", isNumber: true, cell: (part) => ms(part.ms) },
  ];
  const others = request.partition_count - request.partitions.length;
  const facts = [
    ["Answered", time(request.time_s)],
    ["Outcome", html`<${Outcome} error=${request.error} />`],
    ["Router", `${request.router}, over ${request.transport}`],
    request.tables.length > 0 && ["Tables", request.tables.join(", ")],
    request.caller && ["Caller", callerOf(request)],
    request.source_ip && ["From", request.source_ip],
  ];
  return html`<${Dialog} title="${request.operation} took ${count(request.duration_ms)} ms" isWide onClose=${onClose}>
    <${Facts} items=${facts} />
    <small class="muted">Request id</small>
    <${Code} text=${request.request_id} />
    <${Table} label="Where the time went" columns=${spent} rows=${request.spent} />
    <${Table} label="Longest waits" columns=${WAITS} rows=${request.waits} empty="No single wait was long." />
    <${Table} label="Partitions" columns=${PARTITIONS} rows=${request.partitions} empty="No partition was asked." />
    ${others > 0 && html`<small class="muted">It waited less for ${plural(others, "other partition")}.</small>`}
  <//>`;
}

/** What the answer leaves out, and why. */
function Gaps({ found }) {
  const dropped = found.routers.reduce((sum, router) => sum + router.dropped, 0);
  const warnings = found.routers.filter((router) => router.problem).map(({ name, problem }) => `The router ${name} is left out: ${problem}.`);
  if (found.routers.length === 0) warnings.push("No router was found: no storage node answers.");
  const notes = [
    ...found.routers.filter((router) => !router.problem && !router.threshold_ms).map(({ name }) => `The router ${name} logs no slow requests.`),
    dropped > 0 && `The log's rate limit has dropped ${plural(dropped, "slow request")}.`,
    found.hidden > 0 && `Left out, because you lack dynamodb:DescribeTable on a table: ${plural(found.hidden, "request")}.`,
    !found.shows_callers && "Callers are shown only with the permission quorate:ReadAuditTable.",
  ].filter(Boolean);
  return html`${warnings.length > 0 && html`<${Notice} tone="warn">${warnings.join(" ")}<//>`}
    ${notes.length > 0 && html`<${Notice}>${notes.join(" ")}<//>`}`;
}

function Requests({ filter, first }) {
  const [found, setFound] = useState(first);
  const [chosen, setChosen] = useState(null);
  const more = useAction(async () => {
    const page = await admin("SlowRequests", { ...filter, until_s: found.next_until_s });
    // The first answer has counted all that was dropped.
    const routers = [...found.routers, ...page.routers.filter((each) => each.problem && !found.routers.some((old) => old.problem && old.name === each.name))];
    setFound({ ...page, routers, requests: [...found.requests, ...page.requests], hidden: found.hidden + page.hidden });
  });
  const columns = [
    { title: "Operation", cell: (each) => html`<button type="button" class="link" onClick=${() => setChosen(each)}>${each.operation}</button>` },
    { title: "Took", isNumber: true, sortBy: (each) => each.duration_ms, cell: (each) => ms(each.duration_ms) },
    { title: "Mostly", cell: ({ spent }) => html`<span class="nowrap">${spent.length > 0 ? cause(spent[0].cause) : "–"}</span>` },
    { title: "Table", cell: ({ tables }) => html`<span class="clip">${firstOf(tables[0] ?? "–", tables.length)}</span>` },
    { title: "Partition", cell: (each) => html`<span class="nowrap">${firstOf(each.partitions[0]?.group ?? "–", each.partition_count)}</span>` },
    { title: "Attempts", isNumber: true, sortBy: (each) => each.attempts, cell: (each) => count(each.attempts) },
    { title: "Caller", cell: (each) => html`<span class="clip">${callerOf(each)}</span>` },
    { title: "Outcome", cell: (each) => html`<${Outcome} error=${each.error} />` },
    { title: "Answered", cell: (each) => html`<span class="nowrap">${time(each.time_s)}</span>` },
  ];
  const thresholds = [...new Set(first.routers.map((router) => router.threshold_ms).filter(Boolean))].sort((a, b) => a - b);
  const keptSince = Math.max(...first.routers.map((router) => router.kept_since_s));
  return html`<${Gaps} found=${found} />
    <${Table} label="Slow requests" columns=${columns} rows=${found.requests} onMore=${found.next_until_s ? more.run : undefined}
      empty=${Object.keys(filter).length > 0 ? "No slow request matches." : "There is no slow request to show."} />
    <${ErrorBox} error=${more.error} />
    ${thresholds.length > 0 &&
    html`<small class="muted">
      Requests of ${thresholds.map(count).join(" or ")} ms and more, from the memory of ${plural(first.routers.length, "router")}.
      ${" "}For those before ${time(keptSince)}, see the routers' logs.
    </small>`}
    ${chosen && html`<${Details} request=${chosen} onClose=${() => setChosen(null)} />`}`;
}

let loads = 0;

export function SlowRequests({ query: { find = "" } }) {
  const [text, setText] = useState(find);
  const filter = find ? { [REQUEST_ID.test(find) ? "request_id" : "table_name"]: find } : {};
  const state = useLoad(async (options) => ({ ...(await admin("SlowRequests", filter, options)), id: ++loads }), [find]);
  const onSubmit = (event) => {
    event.preventDefault();
    if (text.trim() === find) state.reload();
    else navigate(["activity", "slow"], { find: text.trim() });
  };
  return html`<${Card}>
    <form class="row fields" role="search" onSubmit=${onSubmit}>
      <div class="grow"><${TextField} label="Table or request id" value=${text} onChange=${setText} maxlength="255" /></div>
      <button>${text.trim() === find ? "Refresh" : "Search"}</button>
    </form>
    <${Loaded} of=${state}>${(first) => html`<${Requests} key=${first.id} filter=${filter} first=${first} />`}<//>
  <//>`;
}
