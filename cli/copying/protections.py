"""What a table has beside its items, whether the target has it too, and how the target gets it.

`copy`, `copy --follow` and `switch` all ask here, and differ only in when they ask for what. Each setting is either
seen at the target, or waived with `--leave-out`, or a `Gap`. One that a side does not let the caller read is a gap
too. A server that lacks the operation has no such setting.

What a server protects is asked of it. Where that stays unknown, the server counts as protected. Only a target that
would get its first copy of the table on that assumption is refused.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final, NamedTuple

from cli.base.failures import CommandFailed
from cli.client.definitions import (
    Members,
    creation,
    index_definitions,
    lower_limits,
    stream_of,
    table_class_of,
)
from cli.client.endpoints import Endpoint, Refused
from cli.client.passing_errors import Cause
from cli.client.policies import denies_by_account, lacks_denial
from cli.client.tables import (
    UNKNOWN_OPERATION,
    await_table,
    create_table,
    describe,
    described,
    expiry_attribute,
    has_items,
    tag_list,
    tags_of,
)
from cli.copying import capacity
from cli.copying.settings import Setting
from datamodel import copy_marks
from datamodel.policies.moving import UnmovablePolicy, moved_document

GUARDS: Final = (Setting.AUTHENTICATION, Setting.ENCRYPTION, Setting.TAGS, Setting.POLICIES)
"""The settings that decide who can read the items, so the target has them before the first one. Tags are among
them, because policies of IAM, which the API does not show, may test them."""
BEFORE_FILLING: Final = (*GUARDS, Setting.TIME_TO_LIVE)
"""What is checked of a table that is there. A time to live of its own would delete items that the source keeps."""
SETTLE_S: Final = 120.0
"""How long a setting that was accepted may take to show. A change of the key takes longest."""
EMULATOR_SETTLE_S: Final = 1.0
"""The same at an emulator, which may accept a setting and ignore it."""
RECOVERY_DAYS: Final = 35
"""The period of recovery at an endpoint that names none."""
PAUSE: Final = "after a change of time to live, the next one is refused for up to an hour"
_LACKING: Final = (*UNKNOWN_OPERATION, "HTTP 500", "ResourceNotFoundException")
"""How emulators answer an operation that they lack. moto has the last for the policy of any stream."""
_UNKNOWN_OPERATION: Final = tuple(each for each in UNKNOWN_OPERATION if each != "InternalFailure")
"""How a server that checks its callers says so. Its failures prove nothing."""
_STREAMS_POLICY: Final = "its stream's resource policy"
_OWN_TAGS: Final = "quorate:"
"""Begins the tags in which `quorate apply` keeps its record of one table."""


class Gap(NamedTuple):
    """Something that the source has, and that the target is not known to have.

    Attributes:
        what: Its name, for the user.
        obstacle: Why the target cannot get it from this command; empty if it can.
        close: Gives it to the target. Raises `Refused`.
        is_paused: Whether the obstacle is only the pause between two changes of time to live.
        is_sure: False if the obstacle is only that something is not known.
        trial: Raises `Refused` if `close` would be refused, and changes nothing. None if no request can show that.
    """

    setting: Setting
    what: str
    obstacle: str = ""
    close: Callable[[], object] = lambda: None
    is_paused: bool = False
    is_sure: bool = True
    trial: Callable[[], object] | None = None

    def __str__(self) -> str:
        return f"{self.what} ({self.obstacle})"

    def after(self, refusal: Refused | None) -> "Gap":
        """Return it with the refusal of `close` as its obstacle, unless it has another."""
        if refusal is None or self.obstacle:
            return self
        if refusal.cause is Cause.TIME_TO_LIVE_PAUSE:
            return self._replace(obstacle=f"{PAUSE}: try again then", is_paused=True)
        return self._replace(obstacle=str(refusal))

    def in_doubt(self, reason: str) -> "Gap":
        """Return it with something that is not known as its obstacle."""
        return self._replace(obstacle=f"it is not known whether {reason}", is_sure=False)


class _Side:
    """One endpoint, and what it does for all its tables. None stands for what is not known."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint

    @cached_property
    def _answer(self) -> Members | None:
        return self.endpoint.hello_unless_denied()

    @property
    def _hello(self) -> Members:
        return self._answer or {}

    @property
    def is_foreign(self) -> bool:
        """Whether it is neither AWS nor a Quorate that says so."""
        return not (self.endpoint.is_aws or self._hello)

    @property
    def is_emulator(self) -> bool:
        """Whether it is another server that serves any caller. One that denies `Hello` may be a Quorate."""
        return self.is_foreign and self._answer is not None and self.authenticates is False

    @cached_property
    def authenticates(self) -> bool | None:
        if self.is_foreign:
            return self.endpoint.checks_signatures()
        return self.endpoint.is_aws or self._hello.get("mode") == "enforce"

    @property
    def encrypts(self) -> bool | None:
        return self._tells("encrypts")

    @property
    def is_in_memory(self) -> bool:
        return self._hello.get("is_in_memory") is True

    @property
    def has_backups(self) -> bool | None:
        return self._tells("has_backups")

    def _tells(self, ability: str) -> bool | None:
        """Return whether it has something that AWS always has, and that no request of DynamoDB's API shows."""
        told = self.endpoint.is_aws or self._hello.get(ability)
        return told if isinstance(told, bool) else None

    def ask(self, operation: str, request: Members, client: Endpoint | None = None) -> Members:
        """Return the answer to a question; an empty one from an emulator that lacks the operation."""
        lacking: tuple[str, ...] = ()
        if self.is_foreign:
            lacking = _LACKING if self.is_emulator else _UNKNOWN_OPERATION
        try:
            return dict((client or self.endpoint).call(operation, request, permanent=lacking))
        except Refused as refusal:
            if refusal.code in (*lacking, "PolicyNotFoundException"):
                return {}
            raise

    def tags(self, table: Members) -> dict[str, str]:
        try:
            tags = tags_of(self.endpoint, table)
        except Refused as refusal:
            if refusal.code in UNKNOWN_OPERATION:
                return {}
            raise
        return {
            key: value for key, value in tags.items() if key not in (copy_marks.TAG, capacity.TAG)
        }

    def policy(self, arn: str) -> str:
        return str(self.ask("GetResourcePolicy", {"ResourceArn": arn}).get("Policy") or "")

    def key_manager(self, arn: str) -> str:
        """Return `AWS` or `CUSTOMER`; empty if the side's KMS does not know the key, or does not tell."""
        with suppress(Refused):
            kms = self.endpoint.service("kms", "TrentService")
            found = self.ask("DescribeKey", {"KeyId": arn}, kms).get("KeyMetadata", {})
            return str(found.get("KeyManager", ""))
        return ""

    def recovery_days(self, table: Members) -> int:
        answer = self.ask("DescribeContinuousBackups", {"TableName": table["TableName"]})
        backups = answer.get("ContinuousBackupsDescription") or {}
        recovery = backups.get("PointInTimeRecoveryDescription") or {}
        if recovery.get("PointInTimeRecoveryStatus") != "ENABLED":
            return 0
        return int(recovery.get("RecoveryPeriodInDays") or RECOVERY_DAYS)

    def has_destinations(self, table: Members) -> bool:
        answer = self.ask("DescribeKinesisStreamingDestination", {"TableName": table["TableName"]})
        destinations = answer.get("KinesisDataStreamDestinations") or ()
        return any(each.get("DestinationStatus") == "ACTIVE" for each in destinations)


class Protections:
    """The settings of one pair of tables, as they are at each call. Methods raise `CommandFailed` or `Stopped`.

    Attributes:
        awaited_expiry: The attribute of a time to live that the source is about to get, which counts as its own.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        left_out: Collection[str],
        kms_key: str = "",
        *,
        moves_items: bool = True,
    ) -> None:
        """Create it without a call.

        Args:
            source: The side that has the settings.
            target: The side that is to have them.
            names: The table's names at both.
            left_out: The settings that are neither read nor given.
            kms_key: The key for a target that has none, instead of the source's.
            moves_items: False if the user has asked for the settings alone. Only then does a table that has items
                get a key or a policy, which could lock its clients out.
        """
        self._source, self._target = _Side(source), _Side(target)
        self._old, self._new = names
        self.awaited_expiry = ""
        self._left_out, self._kms_key, self._moves_items = left_out, kms_key, moves_items
        self._finders: dict[Setting, Callable[[Members, Members | None], Iterable[Gap]]] = {
            Setting.AUTHENTICATION: self._authentication,
            Setting.ENCRYPTION: self._encryption,
            Setting.TAGS: self._tags,
            Setting.POLICIES: self._policies,
            Setting.RECOVERY: self._recovery,
            Setting.DELETION_PROTECTION: self._deletion_protection,
            Setting.STREAM: self._stream,
            Setting.TIME_TO_LIVE: self._time_to_live,
            Setting.INDEXES: self._indexes,
            Setting.TABLE_CLASS: self._table_class,
            Setting.REPLICAS: self._replicas,
            Setting.KINESIS: self._kinesis,
            Setting.CAPACITY: self._capacity,
        }

    def gaps(
        self, settings: Iterable[Setting], tables: tuple[Members, Members] | None = None
    ) -> list[Gap]:
        """Return what the target lacks of these settings. Its table need not exist.

        `tables` are the descriptions of both, if the caller has just read them.
        """
        table, there = tables or (
            described(self._source.endpoint, self._old),
            describe(self._target.endpoint, self._new),
        )
        gaps: list[Gap] = []
        for setting in (each for each in settings if each not in self._left_out):
            try:
                gaps += self._finders[setting](table, there)
            except Refused as refusal:
                what = f"perhaps {setting.replace('-', ' ')}"
                gaps.append(Gap(setting, what, str(refusal)))
        return gaps

    def check(self, settings: Iterable[Setting]) -> list[Gap]:
        """Refuse a target that cannot get these settings, and return those that it is going to get."""
        gaps = self.gaps(settings)
        self.refuse([each for each in gaps if each.obstacle])
        return gaps

    def rehearse(self, settings: Collection[Setting]) -> None:
        """Refuse a target unless it is known that `carry` can give it these settings. This changes nothing."""
        gaps = self.gaps(settings)
        if Setting.POLICIES not in self._left_out and self._awaits_streams_policy():
            reason = "the target takes it: switch the target's stream on, and put it there"
            gaps.append(Gap(Setting.POLICIES, _STREAMS_POLICY).in_doubt(reason))
        self.refuse([tried for each in gaps if (tried := _tried(each)).obstacle])

    def create(self, table: Members, *, is_on_demand: bool) -> None:
        """Create the target like the described source, with its key and tags. Its policy needs its ARN.

        One that is to be loaded gets provisioned capacity only later; see `capacity.py`.
        """
        is_on_demand = is_on_demand or Setting.CAPACITY in self._left_out
        request = creation(table, self._new, is_on_demand=is_on_demand)
        if Setting.ENCRYPTION not in self._left_out and (key := self._wanted_key(table)):
            request["SSESpecification"] = key
        tags = {} if Setting.TAGS in self._left_out else self._source.tags(table)
        if self._moves_items and "ProvisionedThroughput" in request:
            capacity.create_for_load(self._target.endpoint, table, request, tags)
        else:
            create_table(self._target.endpoint, request, tags)

    def carry(self, settings: Iterable[Setting], say: Callable[[str], None]) -> list[Gap]:
        """Give the target these settings, in their order, and return what it does not show afterwards."""
        left: list[Gap] = []
        for setting in settings:
            if not (gaps := self.gaps([setting])):
                continue
            refusals = {}
            for gap in (each for each in gaps if not each.obstacle):
                try:
                    await_table(self._target.endpoint, self._new)
                    gap.close()
                except Refused as refusal:  # no failure if an attempt without an answer has arrived
                    refusals[gap.what] = refusal
            unclosed = self._settled(setting, refusals)
            for gap in gaps:
                if all(each.what != gap.what for each in unclosed):
                    say(f"has got {gap.what}")
            left += unclosed
        return left

    def refuse(self, gaps: Sequence[Gap]) -> None:
        """Raise `CommandFailed` if there are gaps, with all of them and their flags."""
        if gaps:
            raise CommandFailed(
                f"{self._new} at {self._target.endpoint.url} {lack(gaps)} what {self._old} has:"
                f" {'; '.join(map(str, gaps))}. If it can do without, give {flags_for(gaps)}"
            )

    def _settled(self, setting: Setting, refusals: dict[str, Refused]) -> list[Gap]:
        """Return the gaps of a setting that stay, each with its obstacle."""
        target = self._target.endpoint
        until = target.timing.monotonic_s()
        until += EMULATOR_SETTLE_S if self._target.is_emulator else SETTLE_S
        pauses = target.pauses()
        while True:
            gaps = [each.after(refusals.get(each.what)) for each in self.gaps([setting])]
            if all(each.obstacle for each in gaps) or target.timing.monotonic_s() >= until:
                unseen = "the target accepts it, and does not show it"
                return [each._replace(obstacle=each.obstacle or unseen) for each in gaps]
            pauses.wait(f"{self._new} at {target.url} does not show its new {setting}")

    def _change(self, operation: str, **members: Any) -> Callable[[], object]:
        return self._sending(operation, {"TableName": self._new, **members})

    def _sending(self, operation: str, request: Members) -> Callable[[], object]:
        # The answer may be anything: dynalite's to TagResource is a string.
        return partial(self._target.endpoint.call, operation, request, object, awaits_table=True)

    def _trying(self, operation: str, **members: Any) -> Callable[[], object]:
        return partial(try_out, self._target.endpoint, operation, members)

    def _is_in_use(self, there: Members | None) -> bool:
        return bool(self._moves_items and there and has_items(self._target.endpoint, self._new))

    def _of_servers(
        self, gap: Gap, verb: str, has: Callable[[_Side], bool | None], remedy: str
    ) -> Iterable[Gap]:
        """Yield the gap for a protection of whole servers, unless the source lacks it or the target has it."""
        source, target = self._source, self._target
        if not self._moves_items or source.endpoint.url == target.endpoint.url:
            return
        if has(source) is False or has(target):
            return
        if has(target) is None:
            yield gap.in_doubt(f"{target.endpoint.url} {verb}")
        elif has(source) is None:
            yield gap.in_doubt(
                f"{source.endpoint.url} {verb}, so it counts as protected, and {remedy}"
            )
        else:
            yield gap._replace(obstacle=remedy)

    def _authentication(self, _table: Members, _there: Members | None) -> Iterable[Gap]:
        return self._of_servers(
            Gap(Setting.AUTHENTICATION, "the check of signatures and policies"),
            "checks signatures",
            lambda side: side.authenticates,
            "the target serves any caller: a Quorate needs --auth enforce",
        )

    def _encryption(self, table: Members, there: Members | None) -> Iterable[Gap]:
        # Whoever keeps the table at a strict server has chosen to trust its disks, as the old side of a switch.
        is_trusted = there and self._target.encrypts is None and self._target.authenticates
        # An emulator gives its items to anyone who asks, so nobody relies on its disk to hide them.
        if not (is_trusted or self._source.is_emulator or self._target.is_in_memory):
            yield from self._of_servers(
                Gap(Setting.ENCRYPTION, "encryption at rest"),
                "encrypts",
                lambda side: side.encrypts,
                "the target does not encrypt: a Quorate needs `quorate encryption on`",
            )
        if not (wanted := self._wanted_key(table)):
            return
        gap, key_id = Gap(Setting.ENCRYPTION, "its KMS key"), wanted.get("KMSMasterKeyId")
        # Readers need no permission on the key that the service manages.
        if _has_key(there) and not (key_id and self._target.key_manager(_key_arn(there)) == "AWS"):
            return
        if self._is_in_use(there):
            yield gap._replace(obstacle="the target has items: give it a key yourself")
        elif key_id and not self._kms_key and not self._target.key_manager(key_id):
            yield gap._replace(
                obstacle=f"the target does not know {key_id}: name one of its keys with --kms-key"
            )
        else:
            yield gap._replace(close=self._change("UpdateTable", SSESpecification=wanted))

    def _wanted_key(self, table: Members) -> Members:
        """Return the target's `SSESpecification`; empty if it needs none."""
        if not (self._kms_key or _has_key(table)):
            return {}
        key = self._kms_key or _key_arn(table)
        if not key or (not self._kms_key and self._source.key_manager(key) == "AWS"):
            return {"Enabled": True}
        return {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}

    def _tags(self, table: Members, there: Members | None) -> Iterable[Gap]:
        wanted = self._source.tags(table)
        present = self._target.tags(there) if wanted and there else {}
        if others := [
            key
            for key, value in wanted.items()
            if present.get(key, value) != value and not key.startswith(_OWN_TAGS)
        ]:
            yield Gap(
                Setting.TAGS, "its tags", f"the target has other values for {', '.join(others)}"
            )
        elif lacking := {key: value for key, value in wanted.items() if key not in present}:
            request = {"ResourceArn": (there or {}).get("TableArn"), "Tags": tag_list(lacking)}
            trial = self._trying("TagResource", **request | {"Tags": []})
            close = self._sending("TagResource", request)
            yield Gap(Setting.TAGS, "its tags", close=close, trial=trial)

    def _policies(self, table: Members, there: Members | None) -> Iterable[Gap]:
        if wanted := self._source.policy(table.get("TableArn", "")):
            gap = Gap(Setting.POLICIES, "its resource policy")
            if there is None:
                yield gap
            else:
                arns = table["TableArn"], there["TableArn"]
                yield from self._policy(gap, wanted, arns, is_in_use=self._is_in_use(there))
        if there and all(
            stream_of(each) and each.get("LatestStreamArn") for each in (table, there)
        ):
            arns = table["LatestStreamArn"], there["LatestStreamArn"]
            if wanted := self._source.policy(arns[0]):
                gap = Gap(Setting.POLICIES, _STREAMS_POLICY)
                yield from self._policy(gap, wanted, arns, is_in_use=False)

    def _awaits_streams_policy(self) -> bool:
        """Return whether the source's stream has a policy, and the target no stream yet."""
        table = described(self._source.endpoint, self._old)
        if not stream_of(table) or stream_of(described(self._target.endpoint, self._new)):
            return False
        return bool((arn := table.get("LatestStreamArn")) and self._source.policy(arn))

    def _policy(
        self, gap: Gap, wanted: str, arns: tuple[str, str], *, is_in_use: bool
    ) -> Iterable[Gap]:
        old_account, new_account = (each.split(":")[4] for each in arns)
        if old_account != new_account and denies_by_account(wanted, old_account):
            yield gap._replace(
                obstacle=f"it denies identities of the account {old_account}, and the target's is {new_account}"
            )
            return
        try:
            wanted = moved_document(wanted, *arns)
        except UnmovablePolicy as error:
            yield gap._replace(obstacle=str(error))
            return
        present = self._target.policy(arns[1])
        if not (present or is_in_use):
            request = {"ResourceArn": arns[1], "Policy": wanted, "ExpectedRevisionId": "NO_POLICY"}
            yield gap._replace(close=self._sending("PutResourcePolicy", request))
        elif lacks_denial(wanted, present):
            yield gap._replace(obstacle="put its Deny statements into the target's policy")

    def _recovery(self, table: Members, there: Members | None) -> Iterable[Gap]:
        days = self._source.recovery_days(table)
        if days and (there is None or self._target.recovery_days(there) < days):
            wish = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": days}
            change = self._change("UpdateContinuousBackups", PointInTimeRecoverySpecification=wish)
            gap = Gap(Setting.RECOVERY, f"point-in-time recovery for {days} days", close=change)
            if self._target.has_backups:
                # AWS and Quorate refuse a period beside False, so this cannot switch anything off.
                invalid = wish | {"PointInTimeRecoveryEnabled": False}
                trial = self._trying(
                    "UpdateContinuousBackups",
                    TableName=self._new,
                    PointInTimeRecoverySpecification=invalid,
                )
                gap = gap._replace(trial=trial)
            elif self._target.has_backups is False:
                gap = gap._replace(obstacle="the target cannot write to a backup store")
            yield gap

    def _deletion_protection(self, table: Members, there: Members | None) -> Iterable[Gap]:
        member = "DeletionProtectionEnabled"
        if table.get(member) and not (there or {}).get(member):
            change = self._change("UpdateTable", DeletionProtectionEnabled=True)
            # A server that does not show the member may accept it, and ignore it.
            is_known = member in (there or {}) or not self._target.is_foreign
            trial = self._trying("UpdateTable", TableName=self._new) if is_known else None
            yield Gap(Setting.DELETION_PROTECTION, "deletion protection", close=change, trial=trial)

    def _stream(self, table: Members, there: Members | None) -> Iterable[Gap]:
        view, present = stream_of(table), stream_of(there or {})
        if view and present not in (view, "NEW_AND_OLD_IMAGES"):
            wish = {"StreamEnabled": True, "StreamViewType": view}
            change = self._change("UpdateTable", StreamSpecification=wish)
            obstacle = f"the target's has {present}" if present else ""
            trial = self._trying("UpdateTable", TableName=self._new)
            yield Gap(Setting.STREAM, f"the stream of {view}", obstacle, change, trial=trial)

    def _time_to_live(self, _table: Members, there: Members | None) -> Iterable[Gap]:
        attribute = expiry_attribute(self._source.endpoint, self._old) or self.awaited_expiry
        present = expiry_attribute(self._target.endpoint, self._new) if there else ""
        if present not in ("", attribute):
            reason = f"the target's time to live deletes by {present}: switch it off, and mind that {PAUSE}"
            yield Gap(Setting.TIME_TO_LIVE, "the lifetime of its items", reason)
        elif present != attribute:
            wish = {"Enabled": True, "AttributeName": attribute}
            change = self._change("UpdateTimeToLive", TimeToLiveSpecification=wish)
            yield Gap(Setting.TIME_TO_LIVE, f"time to live by {attribute}", close=change)

    def _indexes(self, table: Members, there: Members | None) -> Iterable[Gap]:
        present = index_definitions(there or table)
        for name, wanted in index_definitions(table).items():
            gap = Gap(Setting.INDEXES, f"index {name}")
            if (found := present.get(name)) is None:
                yield gap._replace(obstacle="add it to the target yourself")
            elif found != wanted:
                differences = ", and ".join(
                    f"{member} {found.get(member, 'unset')} instead of {wanted.get(member, 'unset')}"
                    for member in wanted | found
                    if found.get(member) != wanted.get(member)
                )
                yield gap._replace(obstacle=f"the target's has {differences}: replace it yourself")

    def _table_class(self, table: Members, there: Members | None) -> Iterable[Gap]:
        if (wanted := table_class_of(table)) != table_class_of(there or table):
            reason = "change the target's yourself"
            yield Gap(Setting.TABLE_CLASS, f"the table class {wanted}", reason)

    def _capacity(self, table: Members, there: Members | None) -> Iterable[Gap]:
        target = self._target.endpoint
        if there is None:
            return
        if not capacity.is_provisioned(table):
            if limits := lower_limits(table, there):
                reason = f"the target has {', '.join(limits)}: raise that yourself"
                yield Gap(Setting.CAPACITY, "its on-demand capacity", reason)
            return
        try:
            is_due = capacity.is_due(target, there)
        except Refused as refusal:
            if refusal.code in UNKNOWN_OPERATION or capacity.is_provisioned(there):
                return
            raise
        if is_due:
            trials = (
                self._trying("UpdateTable", TableName=self._new),
                self._trying("UntagResource", ResourceArn=there["TableArn"], TagKeys=[]),
            )
            yield Gap(
                Setting.CAPACITY,
                "its provisioned capacity",
                close=partial(capacity.give, target, table, self._new),
                trial=lambda: [each() for each in trials],
            )

    def _replicas(self, table: Members, there: Members | None) -> Iterable[Gap]:
        if table.get("Replicas") and not (there or {}).get("Replicas"):
            reason = "add them to the target yourself"
            yield Gap(Setting.REPLICAS, "replicas in other regions", reason)

    def _kinesis(self, table: Members, there: Members | None) -> Iterable[Gap]:
        if self._source.has_destinations(table) and not (
            there and self._target.has_destinations(there)
        ):
            yield Gap(Setting.KINESIS, "Kinesis destinations", "add them to the target yourself")


def flags_for(gaps: Iterable[Gap]) -> str:
    """Return the flags that waive these gaps."""
    return " ".join(dict.fromkeys(f"--leave-out {each.setting}" for each in gaps))


def lack(gaps: Iterable[Gap]) -> str:
    """Return the verb for a target with these gaps."""
    return "would lack" if any(each.is_sure for each in gaps) else "may lack"


def try_out(endpoint: Endpoint, operation: str, request: Members) -> None:
    """Send a request that is invalid or asks for nothing. Raises `Refused` for a denied or unknown operation."""
    try:
        endpoint.call(operation, request, object, permanent=_LACKING)
    except Refused as refusal:
        if refusal.code != "ValidationException" and refusal.cause is not Cause.TABLE_BUSY:
            raise


def _tried(gap: Gap) -> Gap:
    """Return a gap with the obstacle that its trial shows, if any."""
    if gap.obstacle:
        return gap
    if gap.trial is None:
        return gap.in_doubt("the target takes it, and no dry run can ask: set it there yourself")
    try:
        gap.trial()
    except Refused as refusal:
        return gap.after(refusal)
    return gap


def _has_key(table: Members | None) -> bool:
    encryption = (table or {}).get("SSEDescription") or {}
    return encryption.get("Status") == "ENABLED" or bool(encryption.get("KMSMasterKeyArn"))


def _key_arn(table: Members | None) -> str:
    return str(((table or {}).get("SSEDescription") or {}).get("KMSMasterKeyArn", ""))
