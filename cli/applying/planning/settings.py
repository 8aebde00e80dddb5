"""The settings of a table that one or two requests change. Each function adds the steps for one kind."""

import json
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple, TypeVar

from cli.applying.planning.replicas import replicas_of
from cli.applying.planning.steps import Draft, Step, part_name
from cli.applying.rules import listed_tags
from cli.applying.settings import Setting
from cli.applying.wanted import Mention, throughput_parts
from cli.client.definitions import Members, stream_of
from cli.client.policies import is_same_policy, lacks_denial
from cli.templates.tables import MANAGED_KEY, encryption

_T = TypeVar("_T")
_OWN_TAGS: Final = "quorate:"
"""The start of the tags that mean something to Quorate. `--prune` leaves them."""
_KEY_LOSS: Final = "the protection of its KMS key"


def _goal(draft: Draft, mention: Mention, wanted: _T | None, off: _T, live: _T) -> _T:
    """The value that a setting shall have: the template's; else `off` if it is taken back; else the one it has."""
    if wanted is not None:
        return wanted
    return off if draft.takes_back(mention) else live


def add_protection(draft: Draft) -> None:
    """Deletion protection."""
    mention, old = Mention(Setting.DELETION_PROTECTION), draft.table["DeletionProtectionEnabled"]
    if (new := _goal(draft, mention, draft.wanted.is_protected, False, old)) != old:
        text = f"switch deletion protection {'on' if new else 'off'}"
        draft.update(
            text, {"DeletionProtectionEnabled": new}, mention, "" if new else "that protection"
        )


def add_recovery(draft: Draft) -> None:
    """Point-in-time recovery and its period."""
    mention, old = Mention(Setting.RECOVERY), draft.live.recovery_days
    if (new := _goal(draft, mention, draft.wanted.recovery_days, 0, old)) == old:
        return
    members: Members = {"PointInTimeRecoveryEnabled": bool(new)}
    text, loss = "switch point-in-time recovery off", "all earlier states of the table"
    if new:
        members["RecoveryPeriodInDays"] = new
        text = f"keep point-in-time recovery for {new} days"
        loss = f"the states of the table that are over {new} days old" if new < old else ""
    request = {"PointInTimeRecoverySpecification": members}
    draft.update(text, request, mention, loss, "UpdateContinuousBackups")


def add_key(draft: Draft) -> None:
    """The KMS key."""
    mention, key = Mention(Setting.ENCRYPTION), draft.wanted.key
    has_key = "KMSMasterKeyArn" in draft.table.get("SSEDescription", {})
    if key and not draft.live.has_wanted_key:
        draft.plan.obstacles += filter(None, [draft.live.key_problem])
        loss = _KEY_LOSS if has_key and key == MANAGED_KEY else ""
        draft.update(
            f"encrypt with the KMS key {key}", {"SSESpecification": encryption(key)}, mention, loss
        )
    elif not key and has_key and (key is not None or draft.takes_back(mention)):
        draft.update(
            "return to the default encryption",
            {"SSESpecification": encryption("")},
            mention,
            _KEY_LOSS,
        )


def add_stream(draft: Draft) -> None:
    """The stream. Its view type cannot change, so another one means a new stream with a new ARN."""
    mention, old = Mention(Setting.STREAM), stream_of(draft.table)
    wanted = stream_of(draft.wanted.described)
    new = _goal(draft, mention, wanted, None, old)
    regions = replicas_of(draft.table)
    # A table gets a stream with its first replica, and must keep it.
    if new == old or (wanted is None and (regions or draft.wanted.replicas)):
        return
    if old and regions:
        draft.plan.obstacles.append(f"its stream of {old} cannot change while it has replicas")
    if old:
        off = {"StreamSpecification": {"StreamEnabled": False}}
        loss = "further records for the triggers and readers of its ARN"
        draft.update(f"disable the stream of {old}", off, mention, loss)
    if new:
        on = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": new}}
        draft.update(f"enable a stream of {new}", on, mention)
    draft.has_new_stream = True


def add_time_to_live(draft: Draft) -> None:
    """Time to live. Its attribute can change only while it is off."""
    mention, old = Mention(Setting.TIME_TO_LIVE), draft.live.time_to_live
    if (new := _goal(draft, mention, draft.wanted.time_to_live, "", old)) == old:
        return
    has_items = draft.plan.live.table is not None
    for attribute, is_on in ((old, False), (new, True)):
        if attribute:
            text = f"switch time to live {'on' if is_on else 'off'} for the attribute {attribute}"
            members = {"TimeToLiveSpecification": {"Enabled": is_on, "AttributeName": attribute}}
            loss = "the items whose time has passed" if is_on and has_items else ""
            draft.update(text, members, mention, loss, "UpdateTimeToLive")


class _Resource(NamedTuple):
    """The table or its stream, with the tags and the policy that it has and shall have."""

    kind: str
    arn: str
    tags: Mapping[str, str]
    wanted_tags: Mapping[str, str]
    policy: Members | None
    wanted_policy: Members | None


def _resources(draft: Draft) -> Iterator[_Resource]:
    live, wanted, table = draft.live, draft.wanted, draft.table
    yield _Resource("table", table["TableArn"], live.tags, wanted.tags, live.policy, wanted.policy)
    tags, policy = ({}, None) if draft.has_new_stream else (live.stream_tags, live.stream_policy)
    arn = table.get("LatestStreamArn", f"{table['TableArn']}/stream/to-come")
    yield _Resource("stream", arn, tags, wanted.stream_tags, policy, wanted.stream_policy)


def add_tags(draft: Draft) -> None:
    """The tags of the table and of its stream."""
    about = Mention(Setting.TAGS)
    for each in _resources(draft):
        stale = [
            key
            for key in each.tags
            if key not in each.wanted_tags
            and not key.startswith(_OWN_TAGS)
            and draft.takes_back(Mention(Setting.TAGS, f"{each.kind}/{key}"))
        ]
        if stale:
            text = f"remove the {each.kind}'s tags {', '.join(stale)}"
            draft.add(
                Step(text, "UntagResource", {"ResourceArn": each.arn, "TagKeys": stale}, about)
            )
        if new := {key: it for key, it in each.wanted_tags.items() if each.tags.get(key) != it}:
            text = f"tag the {each.kind} with {', '.join(f'{key}={it}' for key, it in new.items())}"
            request = {"ResourceArn": each.arn, "Tags": listed_tags(new)}
            draft.add(Step(text, "TagResource", request, about))


def add_policies(draft: Draft) -> None:
    """The resource policies of the stream and of the table."""
    for each in reversed(list(_resources(draft))):
        mention, request = Mention(Setting.POLICIES, each.kind), {"ResourceArn": each.arn}
        new = _goal(draft, mention, each.wanted_policy, None, each.policy)
        old_text, new_text = (json.dumps(it) if it else "" for it in (each.policy, new))
        if is_same_policy(old_text, new_text):
            continue
        if new is None:
            text, loss = f"delete the {each.kind}'s policy", "what it denies and allows"
            draft.add(Step(text, "DeleteResourcePolicy", request, mention, loss))
        else:
            text = f"{'replace' if each.policy else 'put'} the {each.kind}'s policy"
            is_weaker = lacks_denial(old_text, new_text)
            request["Policy"] = new_text
            draft.add(Step(text, "PutResourcePolicy", request, mention, "a denial" * is_weaker))


def add_insights(draft: Draft) -> None:
    """Contributor Insights of the table and of its indexes."""
    parts = throughput_parts(draft.table) | throughput_parts(draft.wanted.described)
    for index in (name or "" for name in parts if name not in draft.stale_indexes):
        mention = Mention(Setting.INSIGHTS, index)
        old = "" if index in draft.new_indexes else draft.live.insights.get(index, "")
        if (new := _goal(draft, mention, draft.wanted.insights.get(index), "", old)) == old:
            continue
        members = {
            "IndexName": index,
            "ContributorInsightsAction": "ENABLE" if new else "DISABLE",
            "ContributorInsightsMode": new,
        }
        text = f"switch Contributor Insights of {part_name(index)} {f'to {new}' if new else 'off'}"
        request = {name: value for name, value in members.items() if value}
        draft.update(text, request, mention, operation="UpdateContributorInsights")


def add_destinations(draft: Draft) -> None:
    """The Kinesis streaming destination. A Kafka topic goes only if a template has set it."""
    wanted, record = draft.wanted.kinesis, draft.live.record
    for each in draft.live.destinations:
        mention = Mention(Setting.KINESIS, each.arn)
        if _is_kinesis(each.arn):  # a table has only one
            goes = draft.takes_back(mention) or (wanted is not None and _is_kinesis(wanted.arn))
        else:
            goes = draft.takes_back(mention) and record is not None and record.has(mention)
        if goes and (wanted is None or wanted.arn != each.arn):
            text, loss = f"stop sending changes to {each.arn}", "further records for its readers"
            operation = "DisableKinesisStreamingDestination"
            draft.update(text, {"StreamArn": each.arn}, mention, loss, operation)
    if wanted is not None and wanted not in draft.live.destinations:
        verb = "Update" if any(it.arn == wanted.arn for it in draft.live.destinations) else "Enable"
        precision = {"ApproximateCreationDateTimePrecision": wanted.precision}
        draft.update(
            f"send changes to {wanted.arn}, with times to the {wanted.precision.lower()}",
            {"StreamArn": wanted.arn, f"{verb}KinesisStreamingConfiguration": precision},
            Mention(Setting.KINESIS, wanted.arn),
            operation=f"{verb}KinesisStreamingDestination",
        )


def _is_kinesis(arn: str) -> bool:
    return arn.split(":")[2] == "kinesis"
