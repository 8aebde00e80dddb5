// Charts of a table or index, from GetMetricData.
import { metricResults } from "../../api.js";
import { Chart } from "../../chart.js";
import { bytes, compact } from "../../format.js";
import { html } from "../../lib.js";
import { Card, Loaded, useLoad } from "../../ui.js";
import { isStrong } from "./parts.js";
import { periodsOf, useSpan } from "./spans.js";

const REFRESH_MS = 15_000;
/** Settings and sizes are reported this often. */
const LEVEL_PERIOD_S = 300;

/** A rate is a sum divided by its period. Events have no point where there was none. A level holds until the next. */
const rate = (label, name) => ({
  label,
  name,
  stat: "Sum",
  shape: (values, period) => values.map((sum) => (sum === null ? null : sum / period)),
});
const events = (label, name) => ({ label, name, stat: "Sum", shape: (values) => values.map((sum) => sum ?? 0) });
const level = (label, name, namespace) => ({
  label,
  name,
  namespace,
  stat: "Maximum",
  shape: (values, period) =>
    values.map(
      (_, at) =>
        values
          .slice(Math.max(0, at - Math.floor(LEVEL_PERIOD_S / period)), at + 1)
          .findLast((value) => value !== null) ?? null,
    ),
});
const latency = (operation) => ({
  label: operation,
  name: "SuccessfulRequestLatency",
  operation,
  stat: "p99",
  shape: (values) => values,
});
const units = (kind) => [
  rate("Consumed", `Consumed${kind}CapacityUnits`),
  level("Provisioned", `Provisioned${kind}CapacityUnits`),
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
  { title: "Size", format: bytes, series: [level("Size", "TableSizeBytes", "Quorate/Cluster")] },
  { title: "Items", series: [level("Items", "ItemCount", "Quorate/Cluster")] },
  { title: "DAX cache reads a second", ofTableOnly: true, onlyIfUsed: true, series: ["Hits", "Misses"].map(cached) },
];

/**
 * Metrics go by a table's name, so those of a deleted table are still there. The charts begin with the minute `firstS`,
 * in which this table was created. If its name has earlier figures, that minute may have some too, and is left out.
 */
async function load(table, index, span, options, firstS = 60 * Math.floor(table.CreationDateTime / 60)) {
  const { TableName } = table;
  const { StartTime, EndTime, Period } = periodsOf(span, firstS);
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
  const found = await metricResults({ MetricDataQueries, StartTime, EndTime }, options);
  const isNameReused = found.some(({ Timestamps }) => Timestamps.some((seconds) => seconds < firstS));
  if (isNameReused && firstS < table.CreationDateTime) return load(table, index, span, options, firstS + 60);
  const times = Array.from({ length: span / Period }, (_, place) => StartTime + place * Period);
  const valuesOf = (each) => {
    const { Timestamps = [], Values = [] } = found.find(({ Id }) => Id === `m${all.indexOf(each)}`) ?? {};
    const byTime = new Map(Timestamps.map((seconds, place) => [seconds, Values[place]]));
    return each.shape(
      times.map((seconds) => (seconds < firstS ? null : (byTime.get(seconds) ?? null))),
      Period,
    );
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
