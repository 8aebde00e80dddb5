"""`quorate --completion`: the script with which a shell completes commands, flags and their values."""

import argparse

import shtab

from runtime.process.all_settings import SETTINGS

_PATHS = {"FILE": shtab.FILE, "PATH": shtab.FILE, "PLACE": shtab.FILE, "DIR": shtab.DIRECTORY}
"""What is offered for a value, by its name in the help."""


def completion_script(parser: argparse.ArgumentParser, shell: str) -> str:
    """Return the script for the parser of all commands, which is of no other use afterwards."""
    _prepare(parser)
    return shtab.complete(parser, shell)


def _prepare(parser: argparse.ArgumentParser) -> None:
    # The main parser lists the server processes without their flags.
    for setting in SETTINGS:
        if parser.prog.removeprefix("quorate ") in setting.of:
            setting.add_to(parser)
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            action.help = (
                None  # shtab leaves out what `--help` hides, as it does the plain list of commands
            )
            for below in action.choices.values():
                _prepare(below)
        elif paths := _PATHS.get(str(action.metavar)):
            vars(action)["complete"] = paths
