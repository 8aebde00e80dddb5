"""The rules of Application Auto Scaling."""

from catalog.scaling.targets import ScalableTarget, place_of
from datamodel.api.operations import SCALING_PREFIX
from router.access.authorisation import check_permission
from router.access.permissions.resources import TagKeys, check_table, resolve, tags_of
from router.call import Call
from services.scaling.requests import RegisterScalableTarget, TargetRequest


def on_account(call: Call) -> None:
    """Require the operation's own action on `*`."""
    check_permission(call, _action(call), "*")


def on_scaled_table(call: Call) -> None:
    """Require DescribeTable and UpdateTable on the table: the scaler will change it on the caller's behalf."""
    place = place_of(call.request.ResourceId, call.request.ScalableDimension)
    if place is not None:
        name, table = resolve(call, place.table)
        for action in ("dynamodb:DescribeTable", "dynamodb:UpdateTable"):
            check_table(call, action, name, table, tags_of(table))


def check_target(call: Call, target: ScalableTarget | None) -> None:
    """Check the operation's own action on a target that may not exist. Raises as `check_permission`."""
    request, region, account_id = call.request, call.services.region, call.services.account_id
    others = {}
    if isinstance(request, TargetRequest):
        others["application-autoscaling:service-namespace"] = request.ServiceNamespace
        others["application-autoscaling:scalable-dimension"] = request.ScalableDimension
        any_target = f"arn:aws:application-autoscaling:{region}:{account_id}:scalable-target/*"
        arn = any_target if target is None else target.arn(region, account_id)
    else:
        arn = request.ResourceARN
    keys = TagKeys(
        () if target is None else target.tags.items(),
        getattr(request, "Tags", None) or {},
        getattr(request, "TagKeys", ()),
        others,
    )
    check_permission(call, _action(call), arn, keys)
    if isinstance(request, RegisterScalableTarget) and request.Tags:
        check_permission(call, "application-autoscaling:TagResource", arn, keys)


def _action(call: Call) -> str:
    return f"application-autoscaling:{call.operation.removeprefix(SCALING_PREFIX)}"
