"""Asks a cluster what it has of a table. It changes nothing, and reads only what can matter to the plan."""

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final

from catalog.scaling.targets import NAMESPACE, Place, place_of
from catalog.tables.encryption import MANAGED_ALIAS
from cli.applying.live import Live, Options
from cli.applying.record import Record, UnknownRecord, read_record
from cli.applying.settings import Setting
from cli.applying.wanted import (
    Destination,
    Mention,
    Scaling,
    Wanted,
    is_on_demand,
    scaling_policy,
    scheduled_action,
    throughput_parts,
)
from cli.base.failures import CommandFailed
from cli.client.definitions import Members, stream_of
from cli.client.endpoints import Endpoint, Pauses, Refused
from cli.client.moves import row_if_allowed
from cli.client.replicator_state import Phase
from cli.client.tables import describe, list_all, list_tables
from cli.copying.switching import journal

_CHANGING: Final = ("CREATING", "UPDATING", "DELETING", "ENABLING", "DISABLING")
_NO_SUCH_KEY: Final = ("NotFoundException", "InvalidArnException")


class Cluster:
    """The services of one region. Methods raise `CommandFailed`.

    Attributes:
        tables: The client for DynamoDB.
        scaling: The client for Application Auto Scaling.
    """

    def __init__(self, endpoint: Endpoint, options: Options, pauses: Callable[[], Pauses]) -> None:
        """Create it. `pauses` returns the back-off for one wait until the cluster has finished a change."""
        self.pauses = pauses
        self.tables = endpoint
        self.scaling = endpoint.service("application-autoscaling", "AnyScaleFrontendService")
        self._kms = endpoint.service("kms", "TrentService")
        self._options = options

    def observe(self, name: str, wanted: Wanted | None) -> Live:
        """Read a table. `wanted` is None for one that no template has."""
        live = self._with_record(name)
        table, options = live.table, self._options
        mentioned = {each.setting for each in wanted.mentions()} if wanted else set()

        def matters(setting: Setting) -> bool:
            if wanted is None or setting in options.left_out:
                return False
            was_set = live.record is not None and live.record.has_any(setting)
            return setting in mentioned or was_set or options.prunes

        # Whoever has set up auto scaling, the plan must not fight it.
        descriptions = [each for each in (table, wanted.described if wanted else None) if each]
        if matters(Setting.AUTO_SCALING) or not all(map(is_on_demand, descriptions)):
            live = replace(live, scaling=self._scaling(name, descriptions))
        if wanted is not None and wanted.key:
            live = self._with_key(live, wanted.key)
        if table is None:
            return live
        live = self._with_move(replace(live, under_way=tuple(_under_way(table))), table)
        readers = {
            Setting.TIME_TO_LIVE: self._with_time_to_live,
            Setting.RECOVERY: self._with_recovery,
            Setting.POLICIES: self._with_policies,
            Setting.TAGS: self._with_stream_tags,
            Setting.INSIGHTS: self._with_insights,
            Setting.KINESIS: self._with_destinations,
        }
        for setting, read in readers.items():
            if matters(setting):
                live = read(live, table)
        return live

    def record_of(self, name: str) -> Record | None:
        """Return a table's record; None also if no table can have the name, or the caller may not look at it."""
        try:
            return self._with_record(name).record
        except Refused as refusal:
            if refusal.code in ("AccessDeniedException", "ValidationException"):
                return None
            raise

    def others_of(self, stacks: frozenset[str], known: set[str]) -> Iterator[str]:
        """Yield the tables beside the `known` ones whose record names one of the stacks.

        A table that the caller may not look at cannot be proven to be the stack's, and is passed over.
        """
        for name in list_tables(self.tables):
            try:
                if name not in known and (table := describe(self.tables, name)) is not None:
                    record = read_record(self._tags(table["TableArn"]), name)
                    if record is not None and record.stack in stacks:
                        yield name
            except UnknownRecord:
                continue
            except Refused as refusal:
                if refusal.code not in ("AccessDeniedException", "ResourceNotFoundException"):
                    raise

    def _with_record(self, name: str) -> Live:
        # The settings of a table that is being created or deleted cannot be read.
        pauses = self.pauses()
        while (table := describe(self.tables, name)) is not None:
            if (status := table["TableStatus"]) in ("CREATING", "DELETING"):
                pauses.wait(f"{name}: the table is {status}")
                continue
            tags = self._tags(table["TableArn"])
            try:
                return Live(table=table, tags=tags, record=read_record(tags, name))
            except UnknownRecord as error:
                raise CommandFailed(f"{name}: {error}") from None
        return Live()

    def _with_move(self, live: Live, table: Members) -> Live:
        row = row_if_allowed(self.tables, table)
        if row is None or row.state.target is None or row.state.is_skipping:
            return live
        note = None if row.note == journal.HOLD else journal.decode(table["TableName"], row.note)
        return replace(
            live,
            is_followed=row.state.progress.phase != Phase.ENDED,
            has_way_back=note is not None and note.has_way_back,
        )

    def _tags(self, arn: str) -> dict[str, str]:
        listed = list_all(self.tables, "ListTagsOfResource", {"ResourceArn": arn}, "Tags")
        return {each["Key"]: each["Value"] for each in listed}

    def _with_key(self, live: Live, reference: str) -> Live:
        arn = (live.table or {}).get("SSEDescription", {}).get("KMSMasterKeyArn", "")
        if reference == MANAGED_ALIAS:
            # Asking for this alias would create its key.
            is_managed = bool(arn) and self._key(arn).get("KeyManager") == "AWS"
            return replace(live, has_wanted_key=is_managed)
        live = replace(live, has_wanted_key=arn == reference or arn.endswith(f":key/{reference}"))
        if (
            live.has_wanted_key
            and live.table
            and live.table["TableName"] not in self._options.replaces
        ):
            return live
        if key := self._key(reference):
            is_usable = key["KeyState"] == "Enabled"
            problem = "" if is_usable else f"the KMS key {reference} is {key['KeyState']}"
            return replace(live, has_wanted_key=key["Arn"] == arn, key_problem=problem)
        if not self._options.has_outside_keys:
            problem = (
                f"the cluster's KMS has no key {reference}: create it, or give --outside-keys if an outside"
                " key service has it, or --leave-out encryption"
            )
            return replace(live, key_problem=problem)
        if "alias/" in reference:
            problem = f"name the key {reference} by its ARN: an outside service's alias cannot be compared"
            return replace(live, key_problem=problem)
        return live

    def _key(self, reference: str) -> Members:
        """A key's KeyMetadata; empty if the cluster's KMS does not have it."""
        try:
            return dict(self._kms.call("DescribeKey", {"KeyId": reference})["KeyMetadata"])
        except Refused as refusal:
            if refusal.code in _NO_SUCH_KEY:
                return {}
            raise

    def _ask(self, operation: str, table: Members, **members: str) -> Any:
        return self.tables.call(operation, {"TableName": table["TableName"], **members})

    def _with_time_to_live(self, live: Live, table: Members) -> Live:
        found = self._ask("DescribeTimeToLive", table)["TimeToLiveDescription"]
        status = found["TimeToLiveStatus"]
        attribute = found["AttributeName"] if status in ("ENABLED", "ENABLING") else ""
        return _noting(replace(live, time_to_live=attribute), "time to live", status)

    def _with_recovery(self, live: Live, table: Members) -> Live:
        found = self._ask("DescribeContinuousBackups", table)["ContinuousBackupsDescription"]
        days = found["PointInTimeRecoveryDescription"].get("RecoveryPeriodInDays", 0)
        return replace(live, recovery_days=days)

    def _with_policies(self, live: Live, table: Members) -> Live:
        of_stream = self._policy(table["LatestStreamArn"]) if stream_of(table) else None
        return replace(live, policy=self._policy(table["TableArn"]), stream_policy=of_stream)

    def _policy(self, arn: str) -> Members | None:
        try:
            answer = self.tables.call("GetResourcePolicy", {"ResourceArn": arn})
        except Refused as refusal:
            if refusal.code == "PolicyNotFoundException":
                return None
            raise
        return dict(json.loads(answer["Policy"]))

    def _with_stream_tags(self, live: Live, table: Members) -> Live:
        tags = self._tags(table["LatestStreamArn"]) if stream_of(table) else {}
        return replace(live, stream_tags=tags)

    def _with_insights(self, live: Live, table: Members) -> Live:
        modes = {}
        for index, part in throughput_parts(table).items():
            if part.get("IndexStatus") == "CREATING":
                continue
            named = {"IndexName": index} if index else {}
            found = self._ask("DescribeContributorInsights", table, **named)
            if found["ContributorInsightsStatus"] in ("ENABLED", "ENABLING"):
                modes[index or ""] = found["ContributorInsightsMode"]
        return replace(live, insights=modes)

    def _with_destinations(self, live: Live, table: Members) -> Live:
        answer = self._ask("DescribeKinesisStreamingDestination", table)
        alive, failures = [], {}
        for each in answer["KinesisDataStreamDestinations"]:
            arn, status = each["StreamArn"], each["DestinationStatus"]
            live = _noting(live, f"the destination {arn}", status)
            if status in ("ACTIVE", "ENABLING", "UPDATING"):
                precision = each.get("ApproximateCreationDateTimePrecision", "MILLISECOND")
                alive.append(Destination(arn, precision))
            elif status == "ENABLE_FAILED":
                reason = each.get("DestinationStatusDescription", status)
                failures[Mention(Setting.KINESIS, arn)] = reason
        return replace(live, destinations=tuple(alive), failures=failures)

    def _scaling(self, name: str, descriptions: list[Members]) -> dict[Place, Scaling]:
        indexes = {index: None for each in descriptions for index in throughput_parts(each)}
        resources = [Place(name, index, "read").resource_id for index in indexes]
        found = {}
        request = {"ServiceNamespace": NAMESPACE, "ResourceIds": resources}
        for target in list_all(self.scaling, "DescribeScalableTargets", request, "ScalableTargets"):
            place = place_of(target["ResourceId"], target["ScalableDimension"])
            assert place is not None, "only DynamoDB's targets were asked for"
            found[place] = self._target(target)
        return found

    def _target(self, target: Members) -> Scaling:
        names = ("ServiceNamespace", "ResourceId", "ScalableDimension")
        request = {name: target[name] for name in names}
        policies = [
            scaling_policy(each["PolicyName"], each["TargetTrackingScalingPolicyConfiguration"])
            for each in list_all(
                self.scaling, "DescribeScalingPolicies", request, "ScalingPolicies"
            )
        ]
        actions = list_all(self.scaling, "DescribeScheduledActions", request, "ScheduledActions")
        return Scaling(
            (target["MinCapacity"], target["MaxCapacity"]),
            frozenset(name for name, is_set in target["SuspendedState"].items() if is_set),
            policies[0] if policies else None,
            {each["ScheduledActionName"]: scheduled_action(each) for each in actions},
        )


def _noting(live: Live, what: str, status: str) -> Live:
    if status not in _CHANGING:
        return live
    return replace(live, under_way=(*live.under_way, f"{what} is {status}"))


def _under_way(table: Members) -> Iterator[str]:
    states = [
        (f"the index {each['IndexName']}", each["IndexStatus"])
        for each in (*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ()))
    ]
    states += [
        (f"the replica in {each['RegionName']}", each.get("ReplicaStatus", ""))
        for each in table.get("Replicas", ())
    ]
    states += [("the key", table.get("SSEDescription", {}).get("Status", ""))]
    changing = [f"{what} is {status}" for what, status in states if status in _CHANGING]
    if not changing and table["TableStatus"] in _CHANGING:
        changing.append(f"the table is {table['TableStatus']}")
    yield from changing
