"""Turns on a time to live that the new side has refused after the commit, because it was changed too recently.

The switch's note keeps the attribute until it is seen to be on. So a later run goes on trying, and no run turns on
again what a user has switched off since.
"""

from collections.abc import Callable, Sequence
from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint, Refused
from cli.client.passing_errors import TIME_TO_LIVE_PAUSE_S, Cause
from cli.client.replicator_state import StateTable
from cli.client.tables import expiry_attribute
from cli.copying.switching import journal
from cli.copying.switching.pairs import Pair
from cli.copying.switching.pause import sleep

TRY_S: Final = 30.0
"""Between two attempts. A refused one does not prolong the pause."""
PATIENCE_S: Final = TIME_TO_LIVE_PAUSE_S + 600


def keep_trying(new: Endpoint, pairs: Sequence[Pair], say: Callable[[str], None]) -> None:
    """Return when each table has the time to live that it awaits. Raises `CommandFailed` or `Stopped`."""
    until, left = new.timing.monotonic_s() + PATIENCE_S, list(pairs)
    while left := [pair for pair in left if not _turn_on(new, pair, say)]:
        if new.timing.monotonic_s() >= until:
            names = ", ".join(pair.new_name for pair in left)
            raise CommandFailed(f"{new.url} has refused it to {names} for over an hour")
        sleep(new, TRY_S)


def _turn_on(new: Endpoint, pair: Pair, say: Callable[[str], None]) -> bool:
    """Make one attempt, and return whether the table has a time to live."""
    name = pair.new_name
    if not expiry_attribute(new, name):
        wish = {"Enabled": True, "AttributeName": journal.awaited_expiry(name, pair.noted)}
        request = {"TableName": name, "TimeToLiveSpecification": wish}
        try:
            new.call("UpdateTimeToLive", request, awaits_table=True)
        except Refused as refusal:
            # An attempt whose answer was lost may have arrived.
            if refusal.cause is not Cause.TIME_TO_LIVE_PAUSE and not expiry_attribute(new, name):
                raise
    if not (attribute := expiry_attribute(new, name)):
        return False
    note = journal.decode(name, pair.noted)
    assert note is not None, "only a note makes a table await it"
    # This changes nothing if a switch back has replaced the note.
    StateTable(new).swap_note(
        name, pair.noted, journal.encode(replace(note, awaited_expiries=UNSET))
    )
    say(f"{name}: has got time to live by {attribute}")
    return True
