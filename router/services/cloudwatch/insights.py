"""DescribeInsightRules and GetInsightRuleReport, for the rules of DynamoDB's Contributor Insights."""

import asyncio
import json
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from catalog.insight_rows import PKC, PKT, SKC, InsightRow, rules_of
from catalog.tables.table_descriptions import table_arn
from datamodel.listings import Listing
from router.call import Call
from router.services.cloudwatch.calls import Handler, Members, in_turns, require_action
from router.tables.management import left_s
from runtime.cluster.key_gate import key_refusal
from runtime.history.contributors import CONTRIBUTORS_MAX, Contributions
from runtime.history.tallies import Keys
from services.cloudwatch.errors import InvalidNextToken, InvalidParameterValue
from services.cloudwatch.queries.plans import RULE_METRICS, Plan, rules_named
from services.metrics.series import MINUTE_S, minute_of

RULES_PER_PAGE: Final = 500
CONTRIBUTORS: Final = 10
PERIODS_MAX: Final = 1440

_SCHEMA: Final = {"Name": "ServiceLogRule", "Version": 1}


async def _rules(call: Call) -> dict[str, tuple[InsightRow, str]]:
    """The rules that there are now, by name: their setting and their kind."""
    catalog = call.services.catalog
    rows = await catalog.fetch_all(InsightRow, timeout_s=left_s(call))
    return rules_of(rows, catalog.view.tables_by_id)


def _require_rule(call: Call, name: str) -> None:
    services = call.services
    arn = f"arn:aws:cloudwatch:{services.region}:{services.account_id}:insight-rule/{name}"
    require_action(call, arn, action="GetInsightRuleReport")


async def require_rules(call: Call, plan: Plan) -> None:
    """Demand the permission for each rule that metric math reads. Raises `AccessDeniedError`."""
    for name in sorted(await in_turns(rules_named(plan))):
        _require_rule(call, name)
        await asyncio.sleep(0)


def _labels(kind: str) -> list[str]:
    return ["PartitionKey"] if kind in (PKC, PKT) else ["PartitionKey", "SortKey"]


def _statistic(kind: str) -> str:
    return "Sum" if kind in (PKC, SKC) else "Count"


async def describe_insight_rules(request: Members, call: Call) -> Mapping[str, Any]:
    """List the rules by name."""
    require_action(call)
    rules = {name: (name, *rule) for name, rule in (await _rules(call)).items()}
    page, token = Listing("DescribeInsightRules", InvalidNextToken).page(
        rules, request.get("NextToken") or None, request.get("MaxResults", RULES_PER_PAGE)
    )
    return {"InsightRules": [_described(*each, call) for each in page], "NextToken": token}


def _described(name: str, row: InsightRow, kind: str, call: Call) -> dict[str, Any]:
    arn = table_arn(call.services.region, call.services.account_id, row.table_name)
    definition = {
        "Schema": _SCHEMA,
        "ResourceARN": f"{arn}/index/{row.index_name}" if row.index_name else arn,
        "Contribution": {"Keys": _labels(kind)},
        "AggregateOn": _statistic(kind),
    }
    return {
        "Name": name,
        "State": "ENABLED",
        "Schema": json.dumps(_SCHEMA, separators=(",", ":")),
        "Definition": json.dumps(definition, separators=(",", ":")),
        "ManagedRule": True,
    }


def _check(request: Members) -> None:
    period_s, span_s = request["Period"], request["EndTime"] - request["StartTime"]
    if span_s <= 0:
        raise InvalidParameterValue(
            "The parameter StartTime must be less than the parameter EndTime."
        )
    if period_s % MINUTE_S:
        raise InvalidParameterValue("The parameter Period must be a multiple of 60.")
    if span_s / period_s > PERIODS_MAX:
        raise InvalidParameterValue(f"A report has at most {PERIODS_MAX} periods. Increase Period.")
    if not 1 <= request.get("MaxContributorCount", CONTRIBUTORS) <= CONTRIBUTORS_MAX:
        raise InvalidParameterValue(
            f"The parameter MaxContributorCount must be between 1 and {CONTRIBUTORS_MAX}."
        )
    if request.get("OrderBy", "Sum").capitalize() not in ("Sum", "Maximum"):
        raise InvalidParameterValue("The parameter OrderBy must be Sum or Maximum.")
    if not set(request.get("Metrics", ())) <= set(RULE_METRICS):
        raise InvalidParameterValue(f"The parameter Metrics takes {', '.join(RULE_METRICS)}.")


async def get_insight_rule_report(request: Members, call: Call) -> Mapping[str, Any]:
    """Report the largest contributors to a rule, with their values in each period."""
    services, name = call.services, request["RuleName"]
    _require_rule(call, name)
    _check(request)
    rule = (await _rules(call)).get(name)
    if rule is None:
        raise InvalidParameterValue(f"RULE_NAME: {name}")
    if refusal := key_refusal(services.catalog.view, rule[0].table_id):
        raise InvalidParameterValue(refusal)  # the report shows keys of items
    whole, periods = await services.history.contributors.by_period(
        *rule, minute_of(request["StartTime"]), request["EndTime"], request["Period"]
    )
    ranks = whole.values
    if request.get("OrderBy", "Sum").capitalize() == "Maximum":
        ranks = Counter()
        for period in periods.values():
            for keys, value in period.values.most_common(CONTRIBUTORS_MAX):
                ranks[keys] = max(ranks[keys], value)
    largest = ranks.most_common(request.get("MaxContributorCount", CONTRIBUTORS))
    metrics = request.get("Metrics", ())
    return {
        "KeyLabels": _labels(rule[1]),
        "AggregationStatistic": _statistic(rule[1]),
        "AggregateValue": whole.total,
        "ApproximateUniqueCount": whole.distinct,
        "Contributors": [_contributor(keys, whole, periods) for keys, _ in largest],
        "MetricDatapoints": [
            {"Timestamp": time_s, **{metric: period.metric(metric) for metric in metrics}}
            for time_s, period in periods.items()
            if metrics
        ],
    }


def _contributor(
    keys: Keys, whole: Contributions, periods: Mapping[int, Contributions]
) -> dict[str, Any]:
    return {
        "Keys": list(keys),
        "ApproximateAggregateValue": whole.values[keys],
        "Datapoints": [
            {"Timestamp": time_s, "ApproximateValue": period.values[keys]}
            for time_s, period in periods.items()
            if keys in period.values
        ],
    }


HANDLERS: Final[Mapping[str, Handler]] = {
    "DescribeInsightRules": describe_insight_rules,
    "GetInsightRuleReport": get_insight_rule_report,
}
