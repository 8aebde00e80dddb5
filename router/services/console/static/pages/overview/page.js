// The first page: is all well, how much is asked of the cluster, and where.
import { admin } from "../../api.js";
import { bytes, compact, count, percent, plural } from "../../format.js";
import { html } from "../../lib.js";
import { href, navigate } from "../../route.js";
import { Badge, Card, Code, ErrorBox, Loading, Meter, Notice, PageHead, Table, useLoad } from "../../ui.js";
import { alarmsOf, paged } from "../activity/alarm_pages.js";
import { DeletionPause } from "./pause.js";
import { SPANS, TrafficCharts, loadTraffic, milliseconds, recently } from "./traffic.js";

const REFRESH_MS = 5000;
const ALARMS_SHOWN = 5;
const ALARM_PAGES_MAX = 20;
const LEVELS = { bad: "Urgent", warn: "Warning", info: "Note" };

async function loadAlarms(options) {
  const answers = await paged("DescribeAlarms", { StateValue: "ALARM" }, ALARM_PAGES_MAX, options);
  // Auto scaling's alarms ring whenever a table is little used.
  return answers.flatMap(alarmsOf).filter(({ AlarmName }) => !AlarmName.startsWith("TargetTracking-"));
}

function overloadFinding(refused, mostRefused) {
  const tables = mostRefused.map(({ table, refusals }) => `${table} (${count(refusals)})`).join(", ");
  const remedy = "Add storage nodes if they are busy, else routers, or send less. Raising a table's capacity does not help.";
  const first = mostRefused[0]?.table;
  return {
    level: "warn",
    title: `The cluster was overloaded, and refused ${plural(refused, "request")} lately`,
    remedy: tables ? `Most refused: ${tables}. ${remedy}` : remedy,
    command: "quorate top",
    link: first && [href(["tables", first], { tab: "metrics" }), `Show the metrics of ${first}`],
  };
}

/** What the metrics and alarms add to the admin's findings. */
function ownFindings(alarms = [], traffic) {
  const found = alarms.slice(0, ALARMS_SHOWN).map((alarm) => ({
    level: "warn",
    title: `Alarm: ${alarm.AlarmName}`,
    remedy: alarm.AlarmDescription || alarm.StateReason,
    link: [href(["activity", "alarms"], { name: alarm.AlarmName }), "Show its history"],
  }));
  if (alarms.length > ALARMS_SHOWN) {
    const title = `${count(alarms.length - ALARMS_SHOWN)} more alarms ring`;
    found.push({ level: "warn", title, link: [href(["activity", "alarms"]), "Show all alarms"] });
  }
  const [failed, throttled, refused] = ["errors", "throttled", "overloaded"].map((name) => (traffic ? recently(traffic, name) : 0));
  if (failed) {
    const title = `${plural(failed, "request")} failed with a server error lately`;
    found.push({ level: "warn", title, remedy: "The routers' logs have the reasons. Clients retry such requests." });
  }
  if (refused) found.push(overloadFinding(refused, traffic.mostRefused));
  if (throttled) {
    const title = `${plural(throttled, "request was", "requests were")} throttled lately`;
    found.push({ level: "warn", title, remedy: "Raise the table's capacity, or spread its keys.", command: "quorate advise" });
  }
  return found;
}

function Finding({ level, title, remedy, command, table, link = table && [href(["tables", table]), "Open the table"] }) {
  return html`<li>
    <${Badge} tone=${level}>${LEVELS[level]}<//>
    <div>
      <h3>${title}</h3>
      <p class="muted">${remedy} ${link && html`<a href=${link[0]}>${link[1]}</a>`}</p>
    </div>
    ${command && html`<${Code} text=${command} />`}
  </li>`;
}

function Health({ cluster, findings }) {
  const levels = findings.map(({ level }) => level);
  const tone = levels.includes("bad") ? "bad" : levels.includes("warn") || !cluster.is_healthy ? "warn" : "good";
  const title = !cluster.is_healthy ? "Not healthy" : tone === "good" ? "All is well" : "Something needs attention";
  const alone = cluster.nodes.length === 1 ? " The storage node holds the only copy of the data." : "";
  const summary = `${cluster.summary[0].toUpperCase()}${cluster.summary.slice(1)}.${alone}`;
  return html`<section class="card">
    <div class="verdict ${tone}" role="status">
      <h2>${title}</h2>
      <span class="muted">${summary}</span>
      ${cluster.jobs > 0 && html`<a href=${href(["activity"])}>${plural(cluster.jobs, "job")} running</a>`}
    </div>
    ${findings.length > 0 && html`<ul class="findings">${findings.map((finding) => html`<${Finding} ...${finding} />`)}</ul>`}
  </section>`;
}

function Figures({ cluster: { nodes, tables, totals }, traffic }) {
  const zones = new Set(nodes.map(({ az }) => az)).size;
  const [median, tail] = ["p50", "p99"].map((name) => traffic?.now[name]);
  const figures = [
    ["Nodes up", `${nodes.filter((node) => node.is_reachable).length} of ${nodes.length}`, `in ${plural(zones, "zone")}`],
    ["Tables", count(tables), plural(totals.partitions, "partition")],
    ["Stored", bytes(totals.size_bytes), totals.item_count === null ? "size unknown" : plural(totals.item_count, "item")],
    ["Reads", compact(totals.read_units_s), "units a second"],
    ["Writes", compact(totals.write_units_s), "units a second"],
    ["Latency, p99", milliseconds(tail), median == null ? "no recent figure" : `median ${milliseconds(median)}`],
  ];
  return html`<dl class="figures">
    ${figures.map(([name, value, note]) => html`<div><dt>${name}</dt><dd><b>${value}</b>${note}</dd></div>`)}
  </dl>`;
}

function stateOf({ is_reachable, order, replicas }) {
  if (order && !replicas) return ["", "Drained"];
  if (!is_reachable) return ["bad", "No answer"];
  return order ? ["info", "Draining"] : ["good", "Up"];
}

function Node({ node, isAlone }) {
  const [tone, state] = stateOf(node);
  const { stored_bytes: stored, free_bytes: free } = node;
  const busy = isAlone && !node.busy ? null : node.busy; // `quorate local` does not measure it
  return html`<li>
    <div class="card-head"><b title=${node.address}>${node.name}</b><${Badge} tone=${tone}>${state}<//></div>
    <span class="muted">${plural(node.replicas, "replica")}${node.is_reachable && `, leads ${count(node.leaders)}`}</span>
    ${busy != null &&
    html`<div class="gauge">
      Busy<${Meter} label="Busy share of ${node.name}" value=${busy} tone=${busy >= 0.85 ? "warn" : ""} /><span>${percent(busy)}</span>
    </div>`}
    ${stored != null &&
    html`<div class="gauge">
      Data${free == null ? html`<i />` : html`<${Meter} label="Used room of ${node.name}" value=${stored / (stored + free || 1)} />`}
      <span>${bytes(stored)}${free != null && `, ${bytes(free)} free`}</span>
    </div>`}
  </li>`;
}

function Zones({ nodes }) {
  const zones = [...new Set(nodes.map(({ az }) => az))].sort();
  return html`<${Card} title="Storage nodes"><div class="zones">
    ${zones.map(
      (zone) => html`<div>
        <h3>Zone ${zone}</h3>
        <ul>${nodes.filter(({ az }) => az === zone).map((node) => html`<${Node} key=${node.name} node=${node} isAlone=${nodes.length === 1} />`)}</ul>
      </div>`,
    )}
  </div><//>`;
}

const TABLE_COLUMNS = [
  { title: "Table", cell: ({ name }) => html`<a class="clip" href=${href(["tables", name])}>${name}</a>` },
  { title: "Read units/s", isNumber: true, cell: (table) => compact(table.read_units_s) },
  { title: "Write units/s", isNumber: true, cell: (table) => compact(table.write_units_s) },
  { title: "Items", isNumber: true, cell: (table) => count(table.item_count) },
  { title: "Size", isNumber: true, cell: (table) => bytes(table.size_bytes) },
  { title: "Partitions", isNumber: true, cell: (table) => count(table.partitions) },
];

function Busiest({ cluster }) {
  const link = html`<a href=${href(["tables"])}>${cluster.tables ? "All tables" : "Create a table"}</a>`;
  return html`<${Card} title="Busiest tables" actions=${link}>
    <${Table} label="Busiest tables" columns=${TABLE_COLUMNS} rows=${cluster.busiest}
      empty=${cluster.strong_tables ? "All tables are strong." : "There are no tables yet."} />
    ${
      cluster.strong_tables > 0 &&
      html`<p class="muted">Sizes and units leave out ${plural(cluster.strong_tables, "strong table")} in the stretch cluster.</p>`
    }
  <//>`;
}

export default function Overview({ query }) {
  const span = SPANS.find(({ name }) => name === query.last) ?? SPANS[0];
  const state = useLoad((options) => admin("Overview", {}, options), [], { everyMs: REFRESH_MS });
  const traffic = useLoad((options) => loadTraffic(span, options), [span], { everyMs: span.everyMs });
  const alarms = useLoad(loadAlarms, [], { everyMs: 6 * REFRESH_MS });
  const cluster = state.data;
  const chooseSpan = ({ target }) => navigate(["overview"], { last: target.value }, { replace: true });
  return html`<${PageHead} title="Overview">
      <select aria-label="Time shown" value=${span.name} onChange=${chooseSpan}>
        ${SPANS.map(({ name, title }) => html`<option value=${name}>${title}</option>`)}
      </select>
    <//>
    ${state.error?.isDenied
      ? html`<${Notice}>
          Your key lacks the permission <code>quorate:ClusterStatus</code>, so the cluster's state is not shown.
          ${" "}<a href=${href(["tables"])}>Go to the tables</a>
        <//>`
      : html`<${ErrorBox} error=${state.error} onRetry=${state.reload} />`}
    ${state.isLoading && html`<${Loading} />`}
    ${cluster && state.error && html`<${Notice} tone="warn">The figures below are the last ones that the cluster gave.<//>`}
    ${cluster && !state.error &&
    html`<${Health} cluster=${cluster} findings=${[...cluster.findings, ...ownFindings(alarms.data, traffic.data)]} />`}
    ${cluster && !state.error && html`<${DeletionPause} of=${cluster} />`}
    ${cluster && html`<${Figures} cluster=${cluster} traffic=${traffic.data} />`}
    ${!state.isLoading && html`<${TrafficCharts} state=${traffic} />`}
    ${cluster && html`<${Zones} nodes=${cluster.nodes} /><${Busiest} cluster=${cluster} />`}`;
}
