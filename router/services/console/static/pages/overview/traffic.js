// Requests and latency of the whole cluster, from CloudWatch's API.
import { metricResults } from "../../api.js";
import { Chart } from "../../chart.js";
import { compact, orUnknown } from "../../format.js";
import { html } from "../../lib.js";
import { periodsUntilNow, rates, valuesAt } from "../../periods.js";
import { Card, ErrorBox, Notice } from "../../ui.js";

export const SPANS = [
  { name: "1h", title: "Last hour", seconds: 3600, period: 60, everyMs: 10_000 },
  { name: "6h", title: "Last 6 hours", seconds: 6 * 3600, period: 300, everyMs: 60_000 },
  { name: "24h", title: "Last 24 hours", seconds: 86_400, period: 900, everyMs: 120_000 },
  { name: "7d", title: "Last 7 days", seconds: 7 * 86_400, period: 3600, everyMs: 600_000 },
];
const METRICS = {
  requests: ["Requests", "Sum"],
  throttled: ["ThrottledRequests", "Sum"],
  overloaded: ["OverloadRefusals", "Sum"],
  errors: ["SystemErrors", "Sum"],
  p50: ["RequestLatency", "p50"],
  p99: ["RequestLatency", "p99"],
};
const POINTS_MIN = 10;
const MOST_REFUSED = `SELECT SUM(OverloadRefusals) FROM SCHEMA("Quorate/Cluster", TableName)
  GROUP BY TableName ORDER BY SUM() DESC LIMIT 5`;

const total = (values) => values.reduce((sum, value) => sum + (value ?? 0), 0);

export const milliseconds = orUnknown((ms) => (ms >= 1000 ? `${compact(ms / 1000)} s` : `${compact(ms)} ms`));

/** The tables with the most refusals for overload in the two periods before `end`, as `{table, refusals}`. */
async function loadMostRefused(end, period, options) {
  const MetricDataQueries = [{ Id: "tables", Expression: MOST_REFUSED, Period: period }];
  const found = await metricResults({ MetricDataQueries, StartTime: end - 2 * period, EndTime: end }, options);
  return found
    .map(({ Label, Values }) => ({ table: Label.replace(/^\d+ - /, ""), refusals: total(Values) }))
    .filter(({ refusals }) => refusals);
}

/** `times`, a list of values for each of `METRICS`, `mostRefused`, and `now`: the latencies of this period or the one before. */
export async function loadTraffic({ seconds, period }, options) {
  const periods = periodsUntilNow(seconds / period, period);
  const { times, range } = periods;
  const MetricDataQueries = Object.entries(METRICS).map(([Id, [MetricName, Stat]]) => ({
    Id,
    MetricStat: { Metric: { Namespace: "Quorate/Cluster", MetricName }, Period: period, Stat },
  }));
  const found = await metricResults({ MetricDataQueries, ...range }, options);
  const traffic = { ...periods };
  for (const result of found) traffic[result.Id] = valuesAt(times, result);
  // A young cluster's charts begin with its first request.
  const first = Math.min(Math.max(traffic.requests.findIndex(Boolean), 0), times.length - POINTS_MIN);
  for (const name of ["times", ...Object.keys(METRICS)]) traffic[name] = traffic[name].slice(first);
  const latest = (values) => values.at(-1) ?? values.at(-2);
  const mostRefused = recently(traffic, "overloaded") ? await loadMostRefused(range.EndTime, period, options) : [];
  return { ...traffic, mostRefused, now: { p50: latest(traffic.p50), p99: latest(traffic.p99) } };
}

/** The sum of a metric over this period and the one before. */
export const recently = (traffic, name) => total(traffic[name].slice(-2));

export function TrafficCharts({ state: { data, error, reload } }) {
  if (error?.isDenied) {
    return html`<${Notice}>The charts need the permission <code>cloudwatch:GetMetricData</code>.<//>`;
  }
  const counted = { requests: "All", throttled: "Throttled", errors: "Failed", overloaded: "Refused for overload" };
  const requests = Object.entries(counted)
    .map(([name, label], colour) => data?.[name].some(Boolean) && { label, colour, values: rates(data[name], data) })
    .filter(Boolean);
  const latency = data ? [{ label: "Median", values: data.p50 }, { label: "p99", values: data.p99, colour: 3 }] : [];
  const shared = { times: data?.times ?? [], height: 150, empty: data && !error ? "No requests in this time." : "" };
  return html`<${ErrorBox} error=${error} onRetry=${reload} />
    <div class="grid">
      <${Card} title="Requests a second"><${Chart} label="Requests a second" series=${requests} ...${shared} /><//>
      <${Card} title="Latency"><${Chart} label="Latency" series=${latency} format=${milliseconds} ...${shared} /><//>
    </div>`;
}
