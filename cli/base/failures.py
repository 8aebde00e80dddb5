"""The two ways in which a command ends early, and the exit codes between success and failure."""

from typing import Final

EXIT_WOULD_CHANGE: Final = 3
"""A preview has found something to change."""
EXIT_INCOMPLETE: Final = 4
"""The work is done, except for what the command names."""


class CommandFailed(Exception):
    """The command cannot go on; the message is for the user."""


class Stopped(Exception):
    """Another thread has failed, or the user has interrupted."""
