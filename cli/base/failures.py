"""The two ways in which a command ends early."""


class CommandFailed(Exception):
    """The command cannot go on; the message is for the user."""


class Stopped(Exception):
    """Another thread has failed, or the user has interrupted."""
