"""The tags of alarms and of dashboards."""

from collections.abc import Mapping
from typing import Final

from catalog.alarms.rows import Account, Alarms
from router.access.permissions.resources import TagKeys
from router.call import Call
from router.services.cloudwatch import dashboards
from router.services.cloudwatch.alarms.stored import account_of, change_alarms, fetch_alarms
from router.services.cloudwatch.calls import Handler, Members, require_action
from services.alarms import changes
from services.alarms.changes import Change
from services.alarms.requests import with_tags, without_tags
from services.cloudwatch.errors import InvalidParameterValue, ResourceNotFoundException
from services.cloudwatch.names import dashboard_arn


def _named(arn: str, call: Call) -> tuple[str, bool]:
    """The name in an ARN of this region and account, and whether it is an alarm's."""
    beginnings = account_of(call).arn(""), dashboard_arn(call.services.account_id, "")
    for beginning in beginnings:
        if arn.startswith(beginning) and arn != beginning:
            return arn.removeprefix(beginning), beginning == beginnings[0]
    raise InvalidParameterValue(
        f"ResourceARN must be valid and belong to a CloudWatch resource: {arn}"
    )


async def list_tags(request: Members, call: Call) -> Members:
    """The tags of a resource; none if it does not exist."""
    name, is_alarm = _named(request["ResourceARN"], call)
    if is_alarm:
        alarm = (await fetch_alarms(call)).get(name)
        tags = {} if alarm is None else alarm.tags
    else:
        tags = await dashboards.fetch_tags(call, name) or {}
    require_action(call, request["ResourceARN"], TagKeys(tags.items()))
    return {"Tags": [{"Key": key, "Value": value} for key, value in sorted(tags.items())]}


async def change_tags(request: Members, call: Call) -> Members:
    """Add or replace the tags in `Tags`, or remove those in `TagKeys`."""
    arn, removed = request["ResourceARN"], request.get("TagKeys", [])
    added = {tag["Key"]: tag["Value"] for tag in request.get("Tags", ())}
    name, is_alarm = _named(arn, call)

    def changed(tags: Mapping[str, str] | None) -> dict[str, str]:
        require_action(call, arn, TagKeys((tags or {}).items(), added, removed))
        if tags is None:
            raise ResourceNotFoundException(f"The resource {arn} does not exist")
        return with_tags(without_tags(tags, removed), request.get("Tags", ()))

    def decide(alarms: Alarms, _account: Account, _now_ms: int) -> Change:
        tags = changed(alarms[name].tags if name in alarms else None)
        return changes.tag(alarms[name], tags)

    if is_alarm:
        await change_alarms(call, decide)
    else:
        tags = await dashboards.fetch_tags(call, name)
        left = changed(tags)
        await dashboards.change_tags(call, name, added, (tags or {}).keys() - left.keys())
    return {}


HANDLERS: Final[Mapping[str, Handler]] = {
    "ListTagsForResource": list_tags,
    "TagResource": change_tags,
    "UntagResource": change_tags,
}
