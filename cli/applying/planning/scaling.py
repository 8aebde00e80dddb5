"""Auto scaling: scalable targets with their policies and scheduled actions."""

from catalog.scaling.targets import NAMESPACE, Place
from cli.applying.planning.steps import Draft, Step, part_name
from cli.applying.wanted import SUSPENSIONS, Scaling, scaling_mention
from cli.client.definitions import Members
from services.scaling.policies import TARGET_TRACKING


def _step(place: Place, text: str, operation: str, members: Members) -> Step:
    named = {"ResourceId": place.resource_id, "ScalableDimension": place.dimension}
    text = f"scaling of the {place.side}s of {part_name(place.index)}: {text}"
    request = {"ServiceNamespace": NAMESPACE, **named, **members}
    return Step(text, operation, request, scaling_mention(place))


def deregistration(place: Place) -> Step:
    """The step that removes a target with all that belongs to it."""
    return _step(place, "end it", "DeregisterScalableTarget", {})


def remaining(draft: Draft) -> dict[Place, Scaling]:
    """The live targets that `add_removals` leaves."""
    return {
        place: scaling
        for place, scaling in draft.live.scaling.items()
        if place in draft.wanted.scaling or not draft.takes_back(scaling_mention(place))
    }


def add_removals(draft: Draft) -> None:
    """Add the steps that remove targets."""
    staying = remaining(draft)
    draft.plan.steps += [deregistration(it) for it in draft.live.scaling if it not in staying]


def add_targets(draft: Draft) -> None:
    """Add the steps that register and change the wanted targets."""
    for place, wanted in draft.wanted.scaling.items():
        live = draft.live.scaling.get(place)
        _add_registration(draft, place, wanted, live)
        _add_policy(draft, place, wanted.policy, live.policy if live else None)
        _add_actions(draft, place, wanted, live or Scaling(wanted.bounds))


def _add_registration(draft: Draft, place: Place, wanted: Scaling, live: Scaling | None) -> None:
    members: Members = {}
    words = []
    if live is None or not _has_bounds(wanted, live):
        members["MinCapacity"], members["MaxCapacity"] = wanted.bounds
        words.append("keep between {} and {} units".format(*wanted.bounds))
    is_managed = wanted.suspended or draft.takes_back(scaling_mention(place, "suspended"))
    if is_managed and wanted.suspended != (live.suspended if live else frozenset()):
        members["SuspendedState"] = {name: name in wanted.suspended for name in SUSPENSIONS}
        words.append(f"set {', '.join(sorted(wanted.suspended))}" if wanted.suspended else "resume")
    if members:
        draft.add(_step(place, ", and ".join(words), "RegisterScalableTarget", members))


def _has_bounds(wanted: Scaling, live: Scaling) -> bool:
    """Whether each bound is the template's, or one that a scheduled action of the target sets when it is due."""
    scheduled = [action.get("ScalableTargetAction", {}) for action in live.actions.values()]
    return all(
        present == given or any(each.get(member) == present for each in scheduled)
        for member, given, present in zip(
            ("MinCapacity", "MaxCapacity"), wanted.bounds, live.bounds, strict=True
        )
    )


def _add_policy(draft: Draft, place: Place, wanted: Members | None, live: Members | None) -> None:
    if wanted == live or not (wanted or draft.takes_back(scaling_mention(place, "policy"))):
        return
    # A target takes only one policy.
    if live and (wanted is None or wanted["PolicyName"] != live["PolicyName"]):
        text, named = f"delete the policy {live['PolicyName']}", {"PolicyName": live["PolicyName"]}
        draft.add(_step(place, text, "DeleteScalingPolicy", named))
    if wanted:
        percent = wanted["TargetTrackingScalingPolicyConfiguration"]["TargetValue"]
        text = f"put the policy {wanted['PolicyName']}, for a use of {percent:g} %"
        draft.add(_step(place, text, "PutScalingPolicy", wanted | {"PolicyType": TARGET_TRACKING}))


def _add_actions(draft: Draft, place: Place, wanted: Scaling, live: Scaling) -> None:
    for name, action in live.actions.items():
        if name in wanted.actions:
            # PutScheduledAction keeps some members that it does not name.
            goes = bool(action.keys() - wanted.actions[name].keys())
        else:
            goes = draft.takes_back(scaling_mention(place, f"action/{name}"))
        if goes:
            text, named = f"delete the scheduled action {name}", {"ScheduledActionName": name}
            draft.add(_step(place, text, "DeleteScheduledAction", named))
    for name, action in wanted.actions.items():
        if action != live.actions.get(name):
            text, members = (
                f"put the scheduled action {name}",
                action | {"ScheduledActionName": name},
            )
            draft.add(_step(place, text, "PutScheduledAction", members))
