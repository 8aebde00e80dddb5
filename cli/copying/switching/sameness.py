"""Whether the two tables of a switch are alike as they are now. All functions raise `CommandFailed` if not.

Nothing locks a table's definition, and a person may take hours to stop the writers. So the switch asks before the
pause, as the last thing before the commit, and once more afterwards.
"""

from typing import Final

from cli.base.failures import CommandFailed
from cli.client.definitions import index_names, keys_of, stream_of
from cli.client.endpoints import Endpoint
from cli.client.replicator_state import identity_of
from cli.client.tables import described
from cli.copying.following.failures import START_OVER
from cli.copying.protections import Gap, Protections
from cli.copying.settings import Setting
from cli.copying.switching import settings
from cli.copying.switching.options import Options
from cli.copying.switching.pairs import Pair

DEFINITION: Final = (Setting.INDEXES, Setting.TABLE_CLASS)
"""What `definitions.creation` gives a table beside its keys and its capacity."""


def check_definitions(old: Endpoint, new: Endpoint, pair: Pair, options: Options) -> None:
    """Compare what the tables' descriptions show. It takes one request at each side, so it fits into the pause."""
    table, there = described(old, pair.old_name), described(new, pair.new_name)
    for side, before, now in ((old, pair.old_table, table), (new, pair.new_table, there)):
        if identity_of("", before) != identity_of("", now):
            raise CommandFailed(f"{now['TableName']} at {side.url} has been replaced")
    place = f"{pair.new_name} at {new.url}"
    if list(keys_of(there).items()) != list(keys_of(table).items()):
        raise CommandFailed(f"{place} has the keys {keys_of(there)}, not {keys_of(table)}")
    followed = pair.row.state.stream_arn
    if not stream_of(table) or table.get("LatestStreamArn", followed) != followed:
        raise CommandFailed(
            f"the stream of {pair.old_name} at {old.url} has been switched off or replaced. {START_OVER}"
        )
    settings.check_usable(there, new.url)
    pair.protections.refuse(pair.protections.gaps(DEFINITION, (table, there)))
    others = [name for name in index_names(there) if name not in index_names(table)]
    if others and Setting.INDEXES not in options.replicator.leave_out:
        raise CommandFailed(
            f"{place} has the index {', '.join(others)}, which {pair.old_name} lacks, and refuses items that do"
            " not fit it. Delete it, or give --leave-out indexes"
        )


def check_settings(old: Endpoint, new: Endpoint, pair: Pair, options: Options) -> None:
    """Check that the new table still has all that it was given before the pause."""
    names = pair.old_name, pair.new_name
    protections = Protections(old, new, names, options.replicator.leave_out)
    gaps = protections.gaps([*settings.BEFORE_PAUSE, *own_stream(pair)])
    protections.refuse([_late(each) for each in gaps])


def own_stream(pair: Pair) -> list[Setting]:
    """Return the setting of the stream, unless the old table has one only for the replicator's sake."""
    return [Setting.STREAM] if pair.row.state.held_back.stream else []


def _late(gap: Gap) -> Gap:
    return gap._replace(obstacle=gap.obstacle or "it has changed meanwhile: switch again")
