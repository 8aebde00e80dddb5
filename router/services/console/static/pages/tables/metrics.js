// Charts of a table or index, from GetMetricData.
import { metricResults } from "../../api.js";
import { Chart } from "../../chart.js";
import { bytes, compact } from "../../format.js";
import { html } from "../../lib.js";
import { levels, rates, valuesAt } from "../../periods.js";
import { Card, Loaded, useLoad } from "../../ui.js";
import { isStrong } from "./parts.js";
import { periodsOf, useSpan } from "./spans.js";

const REFRESH_MS = 15_000;
/** Settings are recorded this often (`admin/control/monitoring/gauges.py`). */
const SETTINGS_EVERY_S = 300;
/** A size that does not change is recorded once in each hour, together with the settings. */
const SIZES_EVERY_S = 3600 + SETTINGS_EVERY_S;

/** A rate that has no point at all is left out. Events have no point where there was none. */
const rate = (label, name) => ({
  label,
  name,
  stat: "Sum",
  shape: (sums, periods, sinceS) => (sums.some((sum) => sum !== null) ? rates(sums, periods, sinceS) : sums),
});
const events = (label, name) => ({ label, name, stat: "Sum", shape: (values) => values.map((sum) => sum ?? 0) });
const level = (label, name, everyS) => ({
  label,
  name,
  stat: "Maximum",
  shape: (values, periods) => levels(values, periods, everyS),
});
const size = (label, name) => ({ ...level(label, name, SIZES_EVERY_S), namespace: "Quorate/Cluster" });
const latency = (operation) => ({
  label: operation,
  name: "SuccessfulRequestLatency",
  operation,
  stat: "p99",
  shape: (values) => values,
});
const units = (kind) => [
  rate("Consumed", `Consumed${kind}CapacityUnits`),
  level("Provisioned", `Provisioned${kind}CapacityUnits`, SETTINGS_EVERY_S),
];
const cached = (label) => ({ ...rate(label, `DaxCache${label}`), namespace: "Quorate/Cluster" });
const milliseconds = (value) => `${compact(value)} ms`;

const CHARTS = [
  { title: "Read units a second", series: units("Read") },
  { title: "Write units a second", series: units("Write") },
  { title: "Throttled", series: [events("Reads", "ReadThrottleEvents"), events("Writes", "WriteThrottleEvents")] },
  {
    title: "Refused for the cluster's overload",
    ofTableOnly: true,
    onlyIfUsed: true,
    series: [{ ...events("Requests", "OverloadRefusals"), namespace: "Quorate/Cluster" }],
  },
  {
    title: "Read latency, p99",
    ofTableOnly: true,
    format: milliseconds,
    series: ["GetItem", "Query", "Scan", "BatchGetItem"].map(latency),
  },
  {
    title: "Write latency, p99",
    ofTableOnly: true,
    format: milliseconds,
    series: ["PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem"].map(latency),
  },
  {
    title: "Refused and expired",
    ofTableOnly: true,
    series: [
      events("Failed conditions", "ConditionalCheckFailedRequests"),
      events("Conflicts", "TransactionConflict"),
      { ...events("Expired items", "TimeToLiveDeletedItemCount"), notIfStrong: true },
    ],
  },
  { title: "Size", format: bytes, series: [size("Size", "TableSizeBytes")] },
  { title: "Items", series: [size("Items", "ItemCount")] },
  { title: "DAX cache reads a second", ofTableOnly: true, onlyIfUsed: true, series: ["Hits", "Misses"].map(cached) },
];

/**
 * Metrics go by a table's name, so those of a deleted table are still there. The charts begin with the minute `firstS`,
 * in which this table was created. If its name has earlier figures, that minute may have some too, and is left out.
 */
async function load(table, index, span, options, firstS = 60 * Math.floor(table.CreationDateTime / 60)) {
  const { TableName } = table;
  // The level at the left edge was recorded before the span.
  const periods = periodsOf(span, firstS, SIZES_EVERY_S);
  const { period: Period, range } = periods;
  const charts = CHARTS.filter(({ ofTableOnly }) => !(index && ofTableOnly));
  const all = charts.flatMap(({ series }) => series);
  const MetricDataQueries = all.map(({ name, namespace = "AWS/DynamoDB", operation, stat }, place) => {
    const named = Object.entries({ TableName, GlobalSecondaryIndexName: index, Operation: operation });
    const Dimensions = named.filter(([, Value]) => Value).map(([Name, Value]) => ({ Name, Value }));
    return {
      Id: `m${place}`,
      MetricStat: { Metric: { Namespace: namespace, MetricName: name, Dimensions }, Period, Stat: stat },
    };
  });
  const found = await metricResults({ MetricDataQueries, ...range }, options);
  const isNameReused = found.some(({ Timestamps }) => Timestamps.some((seconds) => seconds < firstS));
  if (isNameReused && firstS < table.CreationDateTime) return load(table, index, span, options, firstS + 60);
  const inSpan = (values) => values.slice(-span / Period);
  const times = inSpan(periods.times);
  const valuesOf = (each) => {
    const values = valuesAt(periods.times, found.find(({ Id }) => Id === `m${all.indexOf(each)}`));
    const own = values.map((value, place) => (periods.times[place] < firstS ? null : value));
    return inSpan(each.shape(own, periods, Math.max(firstS, table.CreationDateTime)));
  };
  const seriesOf = (chart) =>
    chart.series
      .filter(({ notIfStrong }) => !(notIfStrong && isStrong(table)))
      .map((each) => ({ label: each.label, values: valuesOf(each) }))
      .filter(({ values }) => values.some((value) => value !== null));
  return charts
    .filter((chart) => !chart.onlyIfUsed || seriesOf(chart).some(({ values }) => values.some(Boolean)))
    .map((chart) => ({ label: chart.title, format: chart.format, times, series: seriesOf(chart) }));
}

export function Metrics({ table }) {
  const { span, index, fields } = useSpan(table);
  const inputs = [index, span, isStrong(table), table.CreationDateTime];
  const charts = useLoad((options) => load(table, index, span, options), inputs, { everyMs: REFRESH_MS });
  return html`${fields}
    <${Loaded} of=${charts}>
      ${(found) => html`<div class="grid">${found.map((chart) => html`<${Card} key=${chart.label}
        title=${chart.label}><${Chart} ...${chart} /><//>`)}</div>`}
    <//>`;
}
