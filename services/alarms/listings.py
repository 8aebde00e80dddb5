"""The operations that list alarms and their history. Refusals are `CloudWatchError`s."""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

from catalog.alarms.rows import ACTIONS_OF, METRIC_ALARM, Account, AlarmRow, Alarms, HistoryRow
from datamodel.listings import Listing, if_more, page_of
from services.alarms.changes import history_key
from services.alarms.composites import children_of
from services.alarms.wording import shown
from services.cloudwatch.errors import InvalidNextToken, ResourceNotFound, ValidationError

Request = Mapping[str, Any]

PAGE: Final = 50
HISTORY_PAGE: Final = 100
"""The default `MaxRecords` of DescribeAlarmHistory."""

_wrong_token: Final = partial(InvalidNextToken, "The NextToken is not valid.")
_ALARMS: Final = Listing("DescribeAlarms", _wrong_token)
_HISTORY: Final = Listing("DescribeAlarmHistory", _wrong_token)
_PARENT_MEMBERS: Final = ("AlarmName", "AlarmArn")
_MEMBERS_OF_RELATIVES: Final = {
    "ChildrenOfAlarmName": (*_PARENT_MEMBERS, "StateValue", "StateUpdatedTimestamp"),
    "ParentsOfAlarmName": _PARENT_MEMBERS,
}


def describe_alarms(request: Request, alarms: Alarms, account: Account) -> dict[str, Any]:
    """The answer of DescribeAlarms, by name."""
    relation = next(filter(request.__contains__, _MEMBERS_OF_RELATIVES), None)
    found = _filtered(request, alarms) if relation is None else _related(request, relation, alarms)
    limit = request.get("MaxRecords", max(PAGE, len(request.get("AlarmNames", ()))))
    by_name = {each.name: each for each in found}
    page, token = _ALARMS.page(by_name, request.get("NextToken") or None, limit)
    answer: dict[str, Any] = {"MetricAlarms": [], "CompositeAlarms": []}
    for alarm in page:
        whole = shown(alarm, account)
        members = whole if relation is None else _MEMBERS_OF_RELATIVES[relation]
        answer[f"{alarm.kind}s"].append({member: whole[member] for member in members})
    return answer | if_more("NextToken", token)


def _filtered(request: Request, alarms: Alarms) -> list[AlarmRow]:
    names, action = request.get("AlarmNames"), request.get("ActionPrefix")
    if names and "AlarmNamePrefix" in request:
        raise ValidationError("AlarmNames and AlarmNamePrefix cannot both be specified")
    chosen = [alarms[name] for name in set(names) if name in alarms] if names else alarms.values()
    return [
        alarm
        for alarm in chosen
        if alarm.kind in (request.get("AlarmTypes") or (METRIC_ALARM,))
        and alarm.name.startswith(request.get("AlarmNamePrefix", ""))
        and request.get("StateValue") in (None, alarm.state.value)
        and (action is None or any(arn.startswith(action) for arn in _all_actions(alarm)))
    ]


def _all_actions(alarm: AlarmRow) -> list[str]:
    return [arn for member in ACTIONS_OF.values() for arn in alarm.settings[member]]


def _related(request: Request, relation: str, alarms: Alarms) -> list[AlarmRow]:
    if any(request[member] for member in request.keys() - {relation, "MaxRecords", "NextToken"}):
        raise ValidationError(
            f"Only MaxRecords and NextToken can be specified together with {relation}"
        )
    name = request[relation]
    if relation == "ParentsOfAlarmName":
        return [each for each in alarms.values() if name in children_of(each)]
    children = children_of(alarms[name]) if name in alarms else ()
    return [alarms[child] for child in children if child in alarms]


def describe_for_metric(request: Request, alarms: Alarms, account: Account) -> dict[str, Any]:
    """The answer of DescribeAlarmsForMetric: the alarms on exactly this metric, without math."""

    def dimensions(of: Request) -> list[tuple[str, str]]:
        return sorted((each["Name"], each["Value"]) for each in of.get("Dimensions", ()))

    wanted = {member: value for member, value in request.items() if member != "Dimensions"}
    found = [
        shown(alarm, account)
        for _, alarm in sorted(alarms.items())
        if wanted.items() <= alarm.settings.items()
        and dimensions(alarm.settings) == dimensions(request)
    ]
    return {"MetricAlarms": found}


def describe_contributors(request: Request, alarms: Alarms) -> dict[str, Any]:
    """The answer of DescribeAlarmContributors: those in ALARM, all on one page."""
    if request.get("NextToken"):
        raise _wrong_token()
    if (alarm := alarms.get(request["AlarmName"])) is None:
        raise ResourceNotFound("")
    found = [
        {
            "ContributorId": each.id,
            "ContributorAttributes": each.attributes,
            "StateReason": each.reason,
            "StateTransitionedTimestamp": each.changed_ms / 1000,
        }
        for each in alarm.contributors
    ]
    return {"AlarmContributors": found}


class HistoryPage:
    """One answer of DescribeAlarmHistory.

    Attributes:
        is_newest_first: Whether the newest item comes first.
        first_key, end_key: The range of keys that it can have.
    """

    def __init__(self, request: Request) -> None:
        self._request = request
        self._size = request.get("MaxRecords", HISTORY_PAGE)
        self.is_newest_first = request.get("ScanBy") != "TimestampAscending"
        start_s, end_s = request.get("StartDate", 0), request.get("EndDate", 1e11)
        self.first_key = history_key(round(start_s * 1000))
        self.end_key = history_key(round(end_s * 1000) + 1)
        if after := _HISTORY.key_in(request.get("NextToken") or None):
            place = after.decode(errors="replace")
            if self.is_newest_first:
                self.end_key = min(self.end_key, place)
            else:
                self.first_key = max(self.first_key, place + " ")

    def wants(self, item: HistoryRow) -> bool:
        """Whether an item passes the request's filters."""
        request = self._request
        # A request that names an alarm means it, whatever its type.
        kinds = request.get("AlarmTypes") or (
            item.kind if "AlarmName" in request else METRIC_ALARM,
        )
        return (
            self.first_key <= item.key < self.end_key
            and item.kind in kinds
            and request.get("AlarmName") in (None, item.alarm)
            and request.get("HistoryItemType") in (None, item.item_type)
            and request.get("AlarmContributorId")
            in (None, item.contributor and item.contributor.id)
        )

    def is_full(self, count: int) -> bool:
        """Whether `count` matching items fill the page and prove that more follow."""
        return bool(count > self._size)

    def answer(self, items: Iterable[HistoryRow], read_to: str | None) -> dict[str, Any]:
        """The answer from items that may repeat; `read_to` is the last key read, None if all were."""
        found = {item.key: item for item in items if self.wants(item)}
        page, last = page_of(
            found, None, self._size, descending=self.is_newest_first, read_to=read_to
        )
        more = if_more("NextToken", last and _HISTORY.token_of(last.encode()))
        return {"AlarmHistoryItems": list(map(_shown_item, page)), **more}


def _shown_item(item: HistoryRow) -> dict[str, Any]:
    return {
        "AlarmName": item.alarm,
        "AlarmType": item.kind,
        "Timestamp": item.at_ms / 1000,
        "HistoryItemType": item.item_type,
        "HistorySummary": item.summary,
        "HistoryData": item.data,
        "AlarmContributorId": item.contributor and item.contributor.id,
        "AlarmContributorAttributes": item.contributor and item.contributor.attributes,
    }
