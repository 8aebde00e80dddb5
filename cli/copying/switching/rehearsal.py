"""What a switch tries while the writers still run, so that it fails before they are stopped. It changes nothing.

All functions raise `CommandFailed`.
"""

import threading
from collections.abc import Callable
from typing import Final

from cli.base.failures import CommandFailed
from cli.client.definitions import stream_of
from cli.client.endpoints import RETRY_TIMEOUT_S, Endpoint, Refused
from cli.client.moves import row_if_allowed
from cli.client.pacing import SAVED_UNITS, default_units
from cli.client.replicator_state import Phase
from cli.client.staging import is_masked
from cli.client.tables import ITEMS_STATE_TABLE, STATE_TABLE, describe, expiry_attribute
from cli.copying.comparing import comparison, results
from cli.copying.following.stream import Stream
from cli.copying.protections import GUARDS, PAUSE, Protections, flags_for, lack, try_out
from cli.copying.settings import Setting
from cli.copying.switching import journal, sameness, settings
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import UNANSWERED, Pair
from cli.items.jobs import JobTable
from cli.items.tasks import COUNT, UPDATE
from datamodel.copy_marks import TAG

SAMPLE_ITEMS_MAX: Final = 2000
SAMPLE_ITEMS_MIN: Final = 100
"""The sample of a table that is said to be smaller. AWS counts items only every six hours."""
SAMPLE_S: Final = 10
"""A table with little capacity gets a sample that takes about this long."""
_DENIED: Final = "AccessDeniedException"
_NO_TABLE: Final = {
    "TableName": STATE_TABLE,
    "KeySchema": [{"AttributeName": "undefined", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "unused", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}
"""A CreateTable that is invalid, since its key has no type."""


def check(
    old: Endpoint, new: Endpoint, pair: Pair, options: Options, say: Callable[[str], None]
) -> None:
    """Try the permissions, and look at the settings and the jobs of one table."""
    if pair.row.state.progress.phase is Phase.LOADING:
        raise CommandFailed(
            f"{pair.new_name} is still being loaded: wait until its follower says that it is ready"
        )
    sameness.check_definitions(old, new, pair, options)
    # A switch back may come while the earlier switch still waits to turn on time to live.
    row = row_if_allowed(old, pair.old_table)
    awaited = journal.awaited_expiry(pair.old_name, row.note if row else "")
    pair.protections.awaited_expiry = awaited
    pair.expiries = (
        expiry_attribute(old, pair.old_name) or awaited,
        expiry_attribute(new, pair.new_name),
    )
    if pair.protections.check([Setting.TIME_TO_LIVE]):
        settings.check_may_expire(new, pair.new_name, pair.expiries[0])
        say(
            f"will get time to live after the commit. No check can prove that it is taken at once: {PAUSE}."
            " The switch then keeps trying, and nothing expires meanwhile"
        )
    if gaps := pair.protections.check([*settings.BEFORE_PAUSE, *sameness.own_stream(pair)]):
        say(f"will get before the pause: {', '.join(each.what for each in gaps)}")
    settings.check_may_read(old, pair.old_table)
    settings.check_may_read(new, pair.new_table)
    _check_may_watch(Stream(old, pair.row.state.stream_arn))
    if not options.is_one_way:
        try:
            settings.check_may_write(old, pair.old_table)
        except Refused as refusal:
            raise no_way_back(refusal) from None
        _check_way_back(old, new, pair, options)
    _check_jobs(old, pair.old_name, say)
    say(f"not carried over: {settings.UNSEEN}")


def try_changes(old: Endpoint, new: Endpoint, pair: Pair, options: Options) -> None:
    """For a dry run, show that the changes which a switch makes before the pause would be taken."""
    pair.protections.rehearse([*settings.BEFORE_PAUSE, *sameness.own_stream(pair)])
    if options.is_one_way:
        return
    if stream_of(pair.new_table):
        if arn := pair.new_table.get("LatestStreamArn"):
            _check_may_watch(Stream(new, arn))
    else:
        try_out(new, "UpdateTable", {"TableName": pair.new_name})
    try:
        if describe(old, STATE_TABLE) is None and (old.is_aws or old.checks_signatures()):
            try_out(old, "CreateTable", _NO_TABLE)
    except Refused as refusal:
        raise no_way_back(refusal) from None


def no_way_back(refusal: Refused) -> CommandFailed:
    """Return the failure for a write that the old side has refused."""
    return CommandFailed(f"the way back must write to the old side, or give --one-way: {refusal}")


def _check_way_back(old: Endpoint, new: Endpoint, pair: Pair, options: Options) -> None:
    """Refuse to follow what the clients write back into a table that more callers can read."""
    if is_masked(old, pair.old_table):
        raise CommandFailed(
            f"following back would put unmasked items into {pair.old_name} at {old.url}, which is a masked copy."
            f" Give --one-way, or remove its tag {TAG}"
        )
    back = Protections(new, old, (pair.new_name, pair.old_name), options.replicator.leave_out)
    gaps = back.gaps(each for each in GUARDS if each is not Setting.TAGS)
    if gaps := [each for each in gaps if each.obstacle]:
        raise CommandFailed(
            f"following back would copy new items to {old.url}, which {lack(gaps)} what the new side has:"
            f" {'; '.join(map(str, gaps))}. Give --one-way, or accept that with {flags_for(gaps)}"
        )


def _check_may_watch(stream: Stream) -> None:
    """Read the old stream, as the watch for late writes does after the commit."""
    for shard in (stream.describe().get("Shards") or ())[-1:]:
        try:
            stream.read(stream.oldest(shard["ShardId"]))
        except Refused as refusal:
            if refusal.code == _DENIED:
                raise


def _check_jobs(old: Endpoint, name: str, say: Callable[[str], None]) -> None:
    """Refuse an unfinished update of `quorate items`, and name the other jobs. Their progress does not move."""
    try:
        jobs = JobTable(old, name).jobs() if describe(old, ITEMS_STATE_TABLE) else []
    except Refused as refusal:
        say(
            f"cannot read {ITEMS_STATE_TABLE} ({refusal.code}): make sure that no job there is unfinished"
        )
        return
    for job in jobs:
        if job.action == UPDATE and not job.finished_at:
            raise CommandFailed(
                f"the job {job.name} on {name} is unfinished, and at the new side it would update items a second"
                " time: finish it, or give it up with `quorate items forget`"
            )
        if job.action != COUNT:
            say(
                f"the new side does not know the job {job.name}: its command would start over there"
            )


def compare_first(
    old: Endpoint, new: Endpoint, pair: Pair, options: Options, say: Callable[[str], None]
) -> None:
    """Compare all items, or a sample. The pause compares only those that have changed last."""
    is_whole = not options.compares_sample
    suspect_keys = pair.row.state.suspect_keys
    if not is_whole and suspect_keys and suspect_keys.needs_comparison:
        raise CommandFailed(
            f"the follower of {pair.new_name} could not make sure that every item is right, and a sample does"
            " not show that: leave out --compare-first sample"
        )
    if pair.has_unanswered_writes:
        say(f"warning: {UNANSWERED}")
    if is_whole:
        say("comparing all items, while the writers go on")
    tables = pair.old_table, pair.new_table
    count = min(
        max(SAMPLE_ITEMS_MIN, *(2 * each.get("ItemCount", 0) for each in tables)),
        SAMPLE_ITEMS_MAX,
        *(SAVED_UNITS // 4 + SAMPLE_S * default_units(each, "Read") for each in tables),
    )
    wishes = comparison.Options(
        parallel=options.replicator.parallel,
        is_sparing=True,
        expiries=pair.expiries,
        gets_time_to_live=True,
    )
    # A comparison that fails sets its endpoints' event, and the switch goes on after a denial.
    stop = threading.Event()
    source, target = (each.with_retries(RETRY_TIMEOUT_S, stop=stop) for each in (old, new))
    try:
        compared = comparison.Comparison(source, target, (pair.old_name, pair.new_name), wishes)
        result = compared.of_tables() if is_whole else compared.of_sample(count)
    except Refused as refusal:
        if refusal.code != _DENIED or options.compares_all or is_whole:
            raise
        say(
            f"NO SAMPLE was compared, so only `quorate compare` can show that the tables are equal: {refusal}"
        )
        return
    for line in results.lines(result):
        say(line.removeprefix(f"{pair.new_name}: "))
    if is_whole and result.counts[results.Kind.LAGGING]:
        raise CommandFailed(f"{pair.new_name} cannot be compared, because its follower is behind")
    # An item that only the new side has may be its own, but as well one that the old side has deleted.
    extra = result.counts[results.Kind.EXTRA]
    row = row_if_allowed(old, pair.old_table)
    is_way_back = row is not None and row.state.progress.phase is Phase.ENDED
    if result.different > (0 if is_whole or is_way_back else extra):
        advice = ". With --compare-first sample, the new side may keep items of its own"
        raise CommandFailed(
            f"{pair.new_name} differs between the sides. Find out why, and then run quorate compare --repair"
            + advice * (result.different == extra and not is_way_back)
        )
