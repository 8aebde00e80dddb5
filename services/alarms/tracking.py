"""The alarms that a target tracking policy owns, and what any alarm asks of a policy that it triggers.

A policy has two alarms on the units consumed in a minute and two on the provisioned ones. Their thresholds follow
the capacity.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from catalog.alarms.rows import Account, AlarmRow, Alarms, Settings, State
from catalog.scaling.targets import Place, ScalableTarget
from catalog.tables.table_descriptions import TableDescription
from services.alarms.changes import Change, configure, create, delete, new_alarm
from services.metrics.series import Series, of_table
from services.scaling.capacity import capacity_of, part_of
from services.scaling.policies import alarm_kinds
from services.scaling.tracking import MINUTES_IN, MINUTES_OUT, POINTS_IN

PROVISIONED_PERIOD_S: Final = 300
PROVISIONED_PERIODS: Final = 3
UNITS_MAX: Final = 1e12
"""The cap on a datapoint's value. A larger one counts as this."""

_POLICY_ARN: Final = re.compile(
    r"arn:aws:autoscaling:[^:]*:[^:]*:scalingPolicy:[^:]*:resource/dynamodb/([^:]+):policyName/.+",
    re.DOTALL,
)


class _Data(msgspec.Struct, rename="camel"):
    recent_datapoints: list[float | None]


def keep_alarms(
    target: ScalableTarget | None,
    table: TableDescription | None,
    owned: Iterable[AlarmRow],
    alarms: Alarms,
    account: Account,
    now_ms: int,
) -> Change:
    """The write that gives a target the alarms of its policy, and no others.

    Whether their actions are enabled stays as a client has set it.

    Args:
        target: None if it is gone.
        table: The table that it scales; None if there is none.
        owned: The alarms that name the target as theirs.
        alarms: All alarms.
        account: The account and region in ARNs.
        now_ms: Wall clock.
    """
    wanted = {} if target is None else _wanted(target, table, account)
    change = Change()
    for alarm in owned:
        if alarm.name not in wanted:
            change += delete(alarm, account, now_ms)
    for name, settings in wanted.items():
        assert target is not None, "only a target wants alarms"
        known = alarms.get(name)
        if known is None:
            change += create(new_alarm(name, settings, now_ms, target.place.key), account, now_ms)
        elif known.target:
            settings["ActionsEnabled"] = known.settings["ActionsEnabled"]
            if settings != known.settings:
                change += configure(known, settings, account, now_ms)
    return change


def _wanted(
    target: ScalableTarget, table: TableDescription | None, account: Account
) -> dict[str, Settings]:
    if target.policy is None:
        return {}
    place, percent = target.place, target.policy.tracking.target
    part = part_of(table, place)
    capacity = target.min_capacity if part is None else capacity_of(part, place)
    arn = target.part_arn(*account, "scalingPolicy", target.policy.name)
    consumed = consumed_series(place)
    wanted = {}
    for kind in alarm_kinds(target.policy):
        is_high = kind.endswith("High")
        name, statistic = consumed.name.replace("Consumed", "Provisioned"), "Average"
        period_s, periods, threshold = PROVISIONED_PERIOD_S, PROVISIONED_PERIODS, float(capacity)
        if kind.startswith("Alarm"):
            name, statistic, period_s = consumed.name, "Sum", 60
            periods = MINUTES_OUT if is_high else MINUTES_IN
            threshold = capacity * 60 * (percent if is_high else max(percent - POINTS_IN, 0)) / 100
        wanted[target.alarm_name(kind)] = {
            "AlarmDescription": f"DO NOT EDIT OR DELETE. For TargetTrackingScaling policy {arn}.",
            "ActionsEnabled": True,
            "OKActions": [],
            "AlarmActions": [arn],
            "InsufficientDataActions": [],
            "MetricName": name,
            "Namespace": consumed.namespace,
            "Statistic": statistic,
            "Dimensions": [{"Name": n, "Value": v} for n, v in reversed(consumed.dimensions)],
            "Period": period_s,
            "EvaluationPeriods": periods,
            "Threshold": threshold,
            "ComparisonOperator": "GreaterThanThreshold" if is_high else "LessThanThreshold",
        }
    return wanted


def consumed_series(place: Place) -> Series:
    """The metric that a place is scaled by."""
    return of_table(
        f"Consumed{place.side.capitalize()}CapacityUnits", place.table, place.index or ""
    )


def scaled_resource(arn: str) -> str | None:
    """The resource id in the ARN of a scaling policy of DynamoDB; None for any other action."""
    found = _POLICY_ARN.fullmatch(arn)
    return None if found is None else found[1]


def has_policy(target: ScalableTarget, arn: str, account: Account) -> bool:
    """Whether an action names the policy of this target."""
    if target.policy is None:
        return False
    own = target.part_arn(*account, "scalingPolicy", target.policy.name)
    return arn == own or arn.startswith(f"{own}:createdBy/")


def asks_for_more(alarm: AlarmRow) -> bool:
    """Whether a policy may add capacity for this alarm. For the others it may take some away."""
    return not alarm.settings.get("ComparisonOperator", "").startswith("Less")


def watches_capacity(alarm: AlarmRow) -> bool:
    """Whether an alarm is a policy's alarm on the provisioned units. It needs no action: thresholds follow."""
    return bool(alarm.target) and alarm.settings.get("MetricName", "").startswith("Provisioned")


def rates_in(alarm: AlarmRow, state: State, place: Place) -> list[float] | None:
    """Units per second in the datapoints of a state; None unless they are sums of what the place consumed."""
    settings = alarm.settings
    dimensions = sorted((each["Name"], each["Value"]) for each in settings.get("Dimensions", ()))
    series = (settings.get("Namespace"), settings.get("MetricName"), tuple(dimensions))
    if series == consumed_series(place) and settings.get("Statistic") == "Sum":
        with suppress(msgspec.MsgspecError, RecursionError):  # SetAlarmState takes any JSON
            points = msgspec.json.decode(state.data, type=_Data).recent_datapoints
            return [min(each, UNITS_MAX) / settings["Period"] for each in points if each]
    return None
