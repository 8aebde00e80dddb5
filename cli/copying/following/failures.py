"""The reasons for which a replicator stops. Each message says what the user can do."""

from typing import Final

from cli.base.failures import CommandFailed

START_OVER: Final = (
    "To start over, run the same command once with --forget. Back up the target's table, which may have the last"
    " copy of some items, and then empty or delete it"
)


class Gap(CommandFailed):
    """Changes that have not been applied are no longer in the stream, or may not be."""

    def __init__(self, cause: str) -> None:
        super().__init__(f"there is a gap in the stream: {cause}. {START_OVER}")


class StreamChanged(CommandFailed):
    """The source's stream was switched off, or another took its place."""


class TableReplaced(CommandFailed):
    """One of the two tables was deleted, or another has its name."""


class ItemRefused(CommandFailed):
    """A side refuses an item as the source has it now, and it may not be skipped."""


class LeaseHeld(CommandFailed):
    """Another replicator writes to the table, or follows it in the other direction."""


class LeaseLost(CommandFailed):
    """Another replicator has taken this one's place, or its state was removed."""


class Abandoned(CommandFailed):
    """A switch has made the target the written side without the source, whose further changes must not arrive."""

    def __init__(self, name: str, url: str) -> None:
        super().__init__(
            f"the clients have fallen back to {name} at {url}, so no change is copied into it any more."
            " `quorate switch` to that side names the writes that it lacks"
        )
