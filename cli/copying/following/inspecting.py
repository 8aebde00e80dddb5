"""Looks at both tables before a replicator writes, and again while it runs, and refuses what would lose data."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

import msgspec

from cli.base.failures import CommandFailed
from cli.client.definitions import Members, are_replicas, keys_of, stream_of
from cli.client.endpoints import RETRY_TIMEOUT_S, Endpoint, Refused
from cli.client.exports import filter_of
from cli.client.replicator_state import (
    ExportPosition,
    HeldBack,
    Phase,
    Progress,
    Row,
    Segment,
    State,
    StateTable,
    SuspectKeys,
    identity_of,
    is_one_table,
)
from cli.client.scanning import segments_for
from cli.client.staging import (
    how_to_overwrite,
    id_of,
    is_copy_of,
    read_mark,
    refuse_masked,
    refuse_original,
)
from cli.client.tables import STATE_TABLE, describe, described_size, expiry_attribute, has_items
from cli.copying.capacity import is_provisioned
from cli.copying.following import plans
from cli.copying.following.export_loading import Chosen, find_exports
from cli.copying.following.failures import (
    START_OVER,
    Abandoned,
    LeaseHeld,
    StreamChanged,
    TableReplaced,
)
from cli.copying.following.options import Options
from cli.copying.following.stream import Stream, created_at
from cli.copying.protections import BEFORE_FILLING, GUARDS, Protections
from cli.copying.settings import Setting
from datamodel.formatting import duration, iso_time
from services.advice.prices import read_prices, shipped_text

EXPORT_BLUR_S: Final = 60.0
"""AWS may leave out of an export what was written this long before its time."""
ROUNDING_S: Final = 1.0
"""Times of creation may be whole seconds."""


class Inspector:
    """The checks of one pair of tables. All methods raise `CommandFailed` or `Stopped`, and only `begin` writes.

    Attributes:
        protections: The settings of both tables.
    """

    def __init__(
        self,
        source: Endpoint,
        target: Endpoint,
        names: tuple[str, str],
        options: Options,
        environment: Mapping[str, str],
    ) -> None:
        self._source, self._target = source, target
        self._old, self._new = names
        self._options = options
        self._environment = environment
        self.protections = Protections(source, target, names, options.leave_out, options.kms_key)

    def source_table(self) -> Members:
        """Return the source's description."""
        table = describe(self._source, self._old)
        if table is None:
            raise CommandFailed(f"there is no table {self._old} at {self._source.url}")
        return table

    def is_resumed(self, row: Row | None) -> bool:
        """Return whether the run goes on from a row's state. Raises if it may neither resume nor replace it."""
        if row is None:
            return False
        state, options = row.state, self._options
        if row.is_abandoned and not options.is_skipping:
            raise Abandoned(self._new, self._target.url)
        if state.progress.phase is Phase.ENDED:
            # A supervisor that starts the old command again must not bring the old direction back.
            # `--since` is no exception, as '10m ago' names a later time at each start.
            if not options.is_skipping:
                raise CommandFailed(
                    f"{self._new} at {self._target.url} has been switched to, so it may be newer than its source."
                    " If a switch was interrupted, run it again; with the sides exchanged, it goes back."
                    " If that table is no longer written or needed, --forget lets a copy start over"
                )
            return False
        if state.is_skipping and options.is_skipping:
            return False
        if state.is_skipping and row.note:
            raise CommandFailed(
                f"a switch of {self._old} is under way: finish `quorate switch` first"
            )
        if options.is_skipping:
            raise LeaseHeld(f"{self._new} at {self._target.url} is filled by a follower already")
        return True

    def inspect(self) -> list[str]:
        """Check all that can be checked without writing, and return the plan, as sentences for the user."""
        if STATE_TABLE in (self._old, self._new):
            raise CommandFailed(
                f"{STATE_TABLE} holds the followers' own state, and is not followed"
            )
        row = StateTable(self._target).read(self._new)
        is_new, now = not self.is_resumed(row), self._source.timing.now_s()
        if row is not None and not is_new:
            if row.is_end_asked:
                return ["has been asked to end"]
            state = row.state
            replay_from = state.replay_from
            table = self.check_same(state)
            load, left = "", max(state.progress.expected - state.progress.loaded, 0)
            if state.progress.phase is Phase.LOADING:
                load = "export" if state.exports else "scan"
            if load == "export" and not self._options.export:
                raise CommandFailed(
                    f"the load of {self._new} from exports is unfinished: give --from-export"
                )
            lines = [f"resumes {'the load' if load else 'following'} from the stored positions"]
        else:
            table = self.source_table()
            lines = self._check_new(table)
            if not self._options.is_skipping:
                gaps = self.protections.check(BEFORE_FILLING)
                if coming := [each.what for each in gaps if each.setting in GUARDS]:
                    lines.append(f"will get before the first item: {', '.join(coming)}")
            load = "scan" if self._options.since is None else ""
            left, replay_from = table.get("ItemCount", 0), now - self._options.overlap_s
            if self._options.export:
                chosen = self._exports(table)
                load, left = "export", chosen.lines
                replay_from = chosen.moment - self._options.overlap_s
                lines += self._check_unfiltered(chosen)
        if (there := describe(self._target, self._new)) is not None:
            refuse_masked(self._target, there)
            refuse_original(self._source, table, self._target, there)
        lines += self.check_direction()
        if there is not None and is_new and self._options.since is None:
            self._check_consent(table, there)
        return lines + self._plan(table, there, load, left, now - replay_from)

    def begin(self, say: Callable[[str], None]) -> State:
        """Return the state of a new run, after switching on the source's stream if it has none."""
        table, options = self.source_table(), self._options
        self._check_new(table)
        held_back = self._held_back(table)
        if stream_of(table) is None:
            stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
            request = {"TableName": self._old, "StreamSpecification": stream}
            try:
                self._source.call("UpdateTable", request)
            except Refused:
                if stream_of(self.source_table()) is None:  # else the answer to an attempt was lost
                    raise
            say(f"has switched on the stream of {self._old} at {self._source.url}")
        table = self._await_stream()
        # Taken after the stream is on and before the first read, so each change is in the load or in the replay.
        moment = self._source.timing.now_s() if options.since is None else options.since
        progress = Progress(expected=table.get("ItemCount", 0))
        segments, position, suspect_keys = [], None, SuspectKeys()
        if options.export:
            chosen = self._exports(table)
            moment, position = chosen.moment, ExportPosition(chosen.export_ids)
            progress = Progress(expected=chosen.lines)
            suspect_keys = SuspectKeys(needs_comparison=bool(self._check_unfiltered(chosen)))
        elif options.since is None:
            count = segments_for(plans.scan_pace(table, options), options.parallel)
            segments = [Segment()] * count
        else:
            progress = Progress(phase=Phase.FOLLOWING)
        return State(
            source=identity_of(self._source.url, table),
            target=None,
            stream_arn=table["LatestStreamArn"],
            held_back=held_back,
            replay_from=moment - options.overlap_s,
            loaded_at=moment,
            segments=segments,
            exports=position,
            progress=msgspec.structs.replace(progress, current_at=moment - options.overlap_s),
            is_skipping=options.is_skipping,
            suspect_keys=suspect_keys,
        )

    def check_same(self, state: State) -> Members:
        """Check that both tables and the stream are those of a state, and return the source's description."""
        table = describe(self._source, self._old)
        if table is None or not state.source.is_same(identity_of("", table)):
            raise TableReplaced(
                f"{self._new} is a copy of {state.source.name} at {state.source.url}, and {self._old} at"
                f" {self._source.url} is {'gone' if table is None else 'another table'}."
                " The copy stays as it is; --forget removes its positions"
            )
        if state.target is not None:
            there = describe(self._target, self._new)
            if there is None or not state.target.is_same(identity_of("", there)):
                raise TableReplaced(
                    f"{self._new} at {self._target.url} has been {'deleted' if there is None else 'replaced'}"
                    f" since its load began. {START_OVER}"
                )
        if stream_of(table) is None:
            raise self.stream_is_off()
        if (arn := table.get("LatestStreamArn") or state.stream_arn) != state.stream_arn:
            raise StreamChanged(
                f"{self._old} has the new stream {arn}, and changes before it are in no stream. {START_OVER}"
            )
        return table

    def stream_is_off(self) -> StreamChanged:
        """Return the error for a stream that has been switched off."""
        return StreamChanged(f"the stream of {self._old} has been switched off. {START_OVER}")

    def check_direction(self) -> list[str]:
        """Check that the source is not itself filled from the target. Returns a warning if that cannot be known.

        A replicator checks again once it has its lease, so of two that start at once, at least one sees the other.
        """
        there = describe(self._target, self._new)
        if there is None or self._options.is_skipping:
            return []
        try:
            row = StateTable(self._source).read(self._old)
        except Refused as refusal:
            if refusal.code != "AccessDeniedException":
                raise
            return [
                f"may not read {STATE_TABLE} at the source: make sure that nobody follows the other way"
            ]
        if row is None or row.state.progress.phase is Phase.ENDED or row.state.is_skipping:
            return []
        if row.state.source.is_same(identity_of("", there)):
            raise LeaseHeld(
                f"{self._old} at {self._source.url} is itself filled from {self._new}, and one direction is"
                " followed at a time: turn round with `quorate switch`, or end the other one with its --forget"
            )
        return []

    def _check_new(self, table: Members) -> list[str]:
        """Check a run that does not resume. Returns what the user should know."""
        options, lines = self._options, []
        there = describe(self._target, self._new)
        if there is not None:
            lines = self._check_target(table, there)
        elif options.since is not None:
            raise CommandFailed(
                f"there is no table {self._new} at {self._target.url}, and --since loads nothing"
            )
        else:
            lines.append(f"will create the table at {self._target.url}")
            is_on_demand = options.on_demand or Setting.CAPACITY in options.leave_out
            if is_provisioned(table) and not is_on_demand:
                lines.append(
                    "will keep it on demand until the switch gives it the source's capacity"
                )
            held = self._held_back(table)
            if settings := [name for name in held.__struct_fields__ if getattr(held, name)]:
                lines.append(
                    f"will hold back until the switch: {', '.join(settings).replace('_', ' ')}"
                )
        if stream_of(table) is not None:
            if not table.get("LatestStreamArn"):
                raise CommandFailed(f"{self._source.url} serves no stream of {self._old}")
            if options.since is not None:
                self._check_covered(table, options.since, 0.0, "--since")
        elif options.export or options.since is not None:
            raise CommandFailed(
                f"{self._old} has no stream, so the changes since that moment are lost: switch one on"
                " and take a later moment, or load by a scan"
            )
        elif options.enable_stream:
            lines.append(f"will switch on the stream of {self._old}, with NEW_IMAGE")
        else:
            raise CommandFailed(
                f"{self._old} at {self._source.url} has no stream: give --enable-stream, or switch one on"
            )
        return lines

    def _held_back(self, table: Members) -> HeldBack:
        return HeldBack(
            expiry_attribute(self._source, self._old),
            stream_of(table) or "",
            bool(table.get("DeletionProtectionEnabled")),
        )

    def _check_target(self, table: Members, there: Members) -> list[str]:
        place = f"{self._new} at {self._target.url}"
        if is_one_table(identity_of(self._source.url, table), identity_of(self._target.url, there)):
            raise CommandFailed(f"{place} is the source itself")
        if self._source.is_aws == self._target.is_aws and are_replicas(table, there):
            raise CommandFailed(
                f"{place} and the source are replicas of one global table, which keeps them equal itself"
            )
        if list(keys_of(there).items()) != list(keys_of(table).items()):
            raise CommandFailed(f"{place} has the keys {keys_of(there)}, not {keys_of(table)}")
        if self._options.since is not None:
            return []
        if not self._options.into_existing and has_items(self._target, self._new):
            raise CommandFailed(
                f"{place} has items of its own, which the source would never delete: empty it,"
                f" or give {self._old}=NEW_NAME or --into-existing"
            )
        if stream_of(there):
            return ["the target has a stream: its consumers will see every item that is copied"]
        return []

    def _check_consent(self, table: Members, there: Members) -> None:
        """Refuse to load over the items of a table that is no marked copy of the source, without its id."""
        if not self._options.into_existing or id_of(there) in self._options.overwrite:
            return
        with suppress(Refused):  # the caller may be allowed only to write
            if not has_items(self._target, self._new):
                return
        if not is_copy_of(read_mark(self._target, there), table):
            loss = (
                f"{self._new} at {self._target.url} is not marked as a copy of {self._old} at {self._source.url},"
                f" and the follower would overwrite its items with the same keys; it has {described_size(there)}"
            )
            raise CommandFailed(how_to_overwrite(loss, there))

    def _exports(self, table: Members) -> Chosen:
        source = identity_of(self._source.url, table)
        chosen = find_exports(self._options.export, self._environment, source, self._source)
        blur_s = min(EXPORT_BLUR_S, self._options.overlap_s)
        self._check_covered(table, chosen.moment, blur_s, "the last export")
        return chosen

    def _check_unfiltered(self, chosen: Chosen) -> list[str]:
        """Check that the exports have whole items, and all. Returns a warning if the source does not tell.

        A manifest does not show a filter, and no record would bring what one has left out.
        """
        warning = ""
        for arn in chosen.arns:
            try:
                has_filter = filter_of(self._source, arn)
            except Refused as refusal:
                warning = (
                    f"cannot tell whether the exports have a filter ({refusal.code}), so only a comparison of"
                    " all items can show that the copy is whole. If none has, give --unfiltered"
                )
                continue
            if has_filter:
                raise CommandFailed(
                    f"the export {arn} has a filter, so it lacks items or attributes: take one without"
                )
        return [warning] if warning and not self._options.unfiltered else []

    def _check_covered(self, table: Members, moment: float, blur_s: float, what: str) -> None:
        """Check that the stream has all changes from `blur_s` before a moment on."""
        options, now = self._options, self._source.timing.now_s()
        on_at = created_at(Stream(self._source, table["LatestStreamArn"]).describe())
        if moment - options.overlap_s > now + ROUNDING_S:
            raise CommandFailed(f"{what} is of {iso_time(moment)}, which is in the future")
        if on_at > max(moment - blur_s, table.get("CreationDateTime", 0)) + ROUNDING_S:
            raise CommandFailed(
                f"{what} needs the changes from {iso_time(moment - blur_s)} on, and the stream of {self._old}"
                f" was switched on at {iso_time(on_at)}: take a later one"
            )
        if now - max(moment - options.overlap_s, on_at) > options.intervals.reach_s:
            raise CommandFailed(
                f"{what} is of {iso_time(moment)}, and the stream of {self._old} no longer reaches back to it:"
                " take a later one"
            )

    def _await_stream(self) -> Members:
        # Not without end: an emulator may accept the setting, and have no streams.
        pauses = self._source.with_retries(RETRY_TIMEOUT_S).pauses()
        while True:
            table = self.source_table()
            arn = table.get("LatestStreamArn") if stream_of(table) else None
            with suppress(StreamChanged):  # AWS may not find a stream that it has just begun
                if arn and Stream(self._source, arn).describe()["StreamStatus"] == "ENABLED":
                    return table
            pauses.wait(f"the stream of {self._old} does not become ENABLED")

    def _plan(
        self, table: Members, there: Members | None, load: str, items: int, age_s: float
    ) -> list[str]:
        """Return the plan, or refuse a load that outlasts the first change to replay, which is `age_s` old."""
        view, shards = stream_of(table), 0
        if view is not None:
            listing = Stream(self._source, table["LatestStreamArn"]).list_shards()
            shards = sum(not each.is_closed for each in listing.shards)
        work = plans.Work(
            table,
            load,
            items,
            max(shards, 1),
            view is None or view.startswith("NEW_"),
            self._source.is_aws,
            self._target.is_aws,
            there,
        )
        reach_s = self._options.intervals.reach_s
        # If that change is gone already, no pace helps, and the replicator reports the gap.
        left_s = reach_s - age_s if age_s < reach_s else reach_s
        if load and (limit := plans.load_limit(work, self._options)).seconds > left_s:
            raise CommandFailed(
                f"the load of {self._new} would take {duration(limit.seconds)} at {limit.cause}, longer than"
                f" the stream keeps changes for it ({duration(left_s)}): {limit.remedy}"
            )
        return plans.plan_lines(work, self._options, read_prices(shipped_text()))
