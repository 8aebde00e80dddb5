// Where a table's load goes: the heat map of its partitions, and the top keys of Contributor Insights.
import { cloudwatch, dynamodb } from "../../api.js";
import { compact } from "../../format.js";
import { html } from "../../lib.js";
import { Card, Empty, Loaded, Meter, Select, Table, useLoad } from "../../ui.js";
import { cut } from "../items/logic/values.js";
import { Change, Status, isStrong } from "./parts.js";
import { onTable } from "./requests.js";
import { periodsOf, useSpan } from "./spans.js";

const REFRESH_MS = 5000;
const MODES = [
  ["ACCESSED_AND_THROTTLED_KEYS", "Accessed and throttled keys"],
  ["THROTTLED_KEYS", "Throttled keys only"],
];
/** By the kind in a rule's name: the title, and what it counts. */
const RULES = {
  PKC: ["Most accessed partition keys", "Units"],
  SKC: ["Most accessed items", "Units"],
  PKT: ["Most throttled partition keys", "Throttles"],
  SKT: ["Most throttled items", "Throttles"],
};

function Report({ rule, title, unit, span }) {
  const report = useLoad(
    (options) => {
      const { range, period } = periodsOf(span);
      return cloudwatch("GetInsightRuleReport", { RuleName: rule, ...range, Period: period }, options);
    },
    [rule, span],
    { everyMs: REFRESH_MS },
  );
  const columns = [
    {
      title: "Key",
      cell: ({ Keys }) =>
        Keys.map(
          (key, place) =>
            html`${place > 0 && html`<span class="muted"> · </span>`}<bdi class="clip" title=${key}>${cut(key, 80)}</bdi>`,
        ),
    },
    {
      title: "Share",
      cell: (each) =>
        html`<${Meter} label="Share" value=${each.ApproximateAggregateValue / (report.data.AggregateValue || 1)} />`,
    },
    { title: unit, isNumber: true, cell: (each) => compact(each.ApproximateAggregateValue) },
  ];
  return html`<div class="stack">
    <h3>${title}</h3>
    <${Loaded} of=${report}>${({ Contributors = [] }) => html`<${Table} label=${title} columns=${columns}
      rows=${Contributors} empty="None in this time." />`}<//>
  </div>`;
}

function Insights({ table }) {
  const { span, index: IndexName, fields } = useSpan(table);
  const insights = useLoad(
    (options) => dynamodb("DescribeContributorInsights", { TableName: table.TableName, IndexName }, options),
    [IndexName],
    { everyMs: REFRESH_MS },
  );
  const {
    ContributorInsightsStatus: status,
    ContributorInsightsRuleList: rules = [],
    FailureException: failure,
  } = insights.data ?? {};
  const isOn = status?.startsWith("ENABL");
  const update = (members) =>
    onTable("UpdateContributorInsights", table, { ...(IndexName && { IndexName }), ...members });
  const change = isOn
    ? html`<${Change} label="Turn off" name="Turn off Contributor Insights" submitLabel="Turn off" onDone=${insights.reload}
        callOf=${() => update({ ContributorInsightsAction: "DISABLE" })}><p>The counts so far can no longer be read.</p><//>`
    : html`<${Change} label="Turn on" name="Turn on Contributor Insights" submitLabel="Turn on" onDone=${insights.reload}
        initial=${{ ContributorInsightsMode: MODES[0][0] }}
          callOf=${(values) => update({ ContributorInsightsAction: "ENABLE", ...values })}>
        ${(form) => html`<${Select} label="Count" options=${MODES} hint="Whoever may read the reports sees these keys."
          ...${form.bind("ContributorInsightsMode")} />`}
      <//>`;
  const reports = Object.entries(RULES).flatMap(([kind, [title, unit]]) =>
    rules
      .filter((rule) => rule.split("-")[1] === kind)
      .map((rule) => html`<${Report} key=${rule} ...${{ rule, title, unit, span }} />`),
  );
  return html`<${Card} title="Contributor Insights" actions=${status && html`<${Status} of=${status} />${change}`}>
    ${fields}
    <${Loaded} of=${insights}>
      ${() =>
        isOn
          ? html`<div class="reports">${reports}</div><small
            class="muted">A write unit counts as three units, a read unit as one.</small>`
          : html`<${Empty}>${failure?.ExceptionDescription ?? "Turn it on to count the requests for each key."}<//>`}
    <//>
  <//>`;
}

export function HotKeys({ table }) {
  const heat = useLoad(() => import("../heat/heat.js"));
  if (isStrong(table))
    return html`<p class="muted">A strong table has no heat map. Run <code>quorate top</code> for the stretch cluster.</p>
      <${Insights} table=${table} />`;
  return html`<${Loaded} of=${heat}>${({ HeatMap }) => html`<${HeatMap} table=${table.TableName} />`}<//>
    <${Insights} table=${table} />`;
}
