// CloudWatch's alarms, and the history of each.
import { metricResults } from "../../api.js";
import { Chart } from "../../chart.js";
import { ago, duration, time } from "../../format.js";
import { useKept } from "../../kept.js";
import { html, useState } from "../../lib.js";
import { href } from "../../route.js";
import { periodsUntilNow } from "../../periods.js";
import { Badge, Card, Empty, ErrorBox, Facts, Loaded, Select, Table, TextField, useLoad } from "../../ui.js";
import { alarmsOf, paged } from "./alarm_pages.js";

const REFRESH_MS = 10_000;
const POINTS = 120;
const STATES = { ALARM: ["bad", "In alarm"], INSUFFICIENT_DATA: ["", "No data"], OK: ["good", "OK"] };
const SIGNS = { GreaterThanThreshold: ">", GreaterThanOrEqualToThreshold: "≥", LessThanThreshold: "<", LessThanOrEqualToThreshold: "≤" };
const KINDS = { StateUpdate: "State", ConfigurationUpdate: "Settings", Action: "Action" };

const State = ({ alarm }) => html`<${Badge} tone=${STATES[alarm.StateValue][0]}>${STATES[alarm.StateValue][1]}<//>`;
const sinceOf = (alarm) => alarm.StateTransitionedTimestamp ?? alarm.StateUpdatedTimestamp;

function conditionOf(alarm) {
  if (alarm.AlarmRule) return alarm.AlarmRule;
  const query = alarm.Metrics?.find(({ ReturnData }) => ReturnData !== false);
  const of = alarm.Dimensions?.length ? ` of ${alarm.Dimensions.map(({ Value }) => Value).join(", ")}` : "";
  const what = query
    ? (query.Expression ?? query.MetricStat.Metric.MetricName)
    : `${alarm.Statistic ?? alarm.ExtendedStatistic}(${alarm.MetricName})${of}`;
  return `${what} ${SIGNS[alarm.ComparisonOperator] ?? alarm.ComparisonOperator} ${alarm.Threshold}`;
}

/** `useLoad` of an operation with pages. `onMore` is there while there are more. */
function usePages(operation, request) {
  const [pages, setPages] = useState(1);
  const state = useLoad((options) => paged(operation, request, pages, options), [JSON.stringify(request)], { everyMs: REFRESH_MS });
  const onMore = () => {
    setPages(state.data.length + 1);
    state.reload();
  };
  return { ...state, onMore: state.data?.at(-1).NextToken ? onMore : undefined };
}

const COLUMNS = [
  { title: "State", cell: (alarm) => html`<${State} alarm=${alarm} />` },
  { title: "Alarm", cell: ({ AlarmName: name }) => html`<a class="clip" href=${href(["activity", "alarms"], { name })}>${name}</a>` },
  { title: "Condition", cell: (alarm) => html`<span class="clip long">${conditionOf(alarm)}</span>` },
  { title: "Changed", isNumber: true, cell: (alarm) => ago(sinceOf(alarm)) },
];

function List() {
  const [prefix, setPrefix] = useKept("alarm name", "");
  const [wanted, setWanted] = useKept("alarm state", "");
  const state = usePages("DescribeAlarms", { AlarmNamePrefix: prefix || undefined, StateValue: wanted || undefined });
  const order = Object.keys(STATES);
  const worstFirst = (answer) => alarmsOf(answer).sort((a, b) => order.indexOf(a.StateValue) - order.indexOf(b.StateValue));
  const empty = prefix || wanted ? "No alarm matches." : "There are no alarms. Create them with aws cloudwatch put-metric-alarm, or with Terraform.";
  return html`<${Card}>
    <div class="row fields">
      <div class="grow"><${TextField} label="Name begins with" value=${prefix} onChange=${setPrefix} maxlength="255" /></div>
      <${Select} label="State" value=${wanted} onChange=${setWanted} options=${[["", "Any"], ...order.map((name) => [name, STATES[name][1]])]} />
    </div>
    <${Loaded} of=${state}>
      ${(answers) => html`<${Table} label="Alarms" columns=${COLUMNS} rows=${answers.flatMap(worstFirst)} onMore=${state.onMore} empty=${empty} />`}
    <//>
  <//>`;
}

async function loadWatched(alarm, options) {
  const { Namespace, MetricName, Dimensions, Period, Unit } = alarm;
  const Stat = alarm.Statistic ?? alarm.ExtendedStatistic;
  const MetricDataQueries = alarm.Metrics ?? [{ Id: "m", MetricStat: { Metric: { Namespace, MetricName, Dimensions }, Period, Stat, Unit } }];
  const period = Math.max(...MetricDataQueries.map((query) => query.MetricStat?.Period ?? query.Period ?? 0)) || 60;
  const { times, range } = periodsUntilNow(Math.min(POINTS, Math.ceil((14 * 86_400) / period)), period);
  const found = await metricResults({ MetricDataQueries, ...range }, options);
  const results = found.length > 0 ? found : [{}];
  // Of the groups of a query, the chart shows at each time the one that is worst for the alarm.
  const worst = alarm.ComparisonOperator.startsWith("Less") ? Math.min : Math.max;
  const byTime = new Map();
  for (const { Timestamps = [], Values = [] } of results) {
    for (const [i, at] of Timestamps.entries()) byTime.set(at, worst(Values[i], byTime.get(at) ?? Values[i]));
  }
  const values = times.map((at) => (Number.isFinite(byTime.get(at)) ? byTime.get(at) : null));
  const label = results.length > 1 ? `Worst of ${results.length} time series` : (results[0].Label ?? "Value");
  const threshold = { label: "Threshold", colour: 2, values: times.map(() => alarm.Threshold) };
  return { times, series: [{ label, values }, threshold] };
}

function Watched({ alarm }) {
  const state = useLoad((options) => loadWatched(alarm, options), [alarm.AlarmConfigurationUpdatedTimestamp], { everyMs: 3 * REFRESH_MS });
  return state.data ? html`<${Chart} label="What the alarm watches" ...${state.data} />` : html`<${ErrorBox} error=${state.error} />`;
}

function Alarm({ alarm }) {
  const actions = (name) => alarm[name]?.length > 0 && alarm[name].join(", ");
  const periods = `${alarm.DatapointsToAlarm ?? alarm.EvaluationPeriods} of ${alarm.EvaluationPeriods}`;
  const items = [
    ["State", html`<${State} alarm=${alarm} />`],
    ["Since", time(sinceOf(alarm))],
    !alarm.AlarmRule && ["Periods that must breach", alarm.Period ? `${periods}, each ${duration(alarm.Period)}` : periods],
    ["When it rings", alarm.ActionsEnabled ? actions("AlarmActions") || "No action" : "Actions are off"],
    actions("OKActions") && ["When it stops", actions("OKActions")],
  ];
  return html`${alarm.AlarmDescription && html`<p class="wraps">${alarm.AlarmDescription}</p>`}
    <p class="mono wraps">${conditionOf(alarm)}</p>
    <${Facts} items=${items} />
    <p class="muted wraps">${alarm.StateReason}</p>
    ${!alarm.AlarmRule && html`<${Watched} alarm=${alarm} />`}`;
}

const HISTORY_COLUMNS = [
  { title: "Time", cell: (item) => html`<span class="nowrap">${time(item.Timestamp)}</span>` },
  { title: "Kind", cell: (item) => KINDS[item.HistoryItemType] ?? item.HistoryItemType },
  { title: "What happened", cell: (item) => html`<span class="wraps">${item.HistorySummary}</span>` },
];

function One({ name }) {
  const state = usePages("DescribeAlarms", { AlarmNames: [name] });
  const history = usePages("DescribeAlarmHistory", { AlarmName: name, ScanBy: "TimestampDescending" });
  return html`<${Card} title=${name} actions=${html`<a href=${href(["activity", "alarms"])}>All alarms</a>`}>
      <${Loaded} of=${state}>
        ${([answer]) => alarmsOf(answer).map((alarm) => html`<${Alarm} alarm=${alarm} />`)[0] ?? html`<${Empty}>There is no such alarm.<//>`}
      <//>
    <//>
    <${Card} title="History"><${Loaded} of=${history}>
      ${(answers) => html`<${Table} label="History" columns=${HISTORY_COLUMNS} onMore=${history.onMore}
        rows=${answers.flatMap((answer) => answer.AlarmHistoryItems ?? [])} empty="Nothing has happened." />`}
    <//><//>`;
}

export const Alarms = ({ query }) => (query.name ? html`<${One} key=${query.name} name=${query.name} />` : html`<${List} />`);
