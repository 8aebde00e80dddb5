"""The real parsers of all commands."""

import argparse

from tests.upgrade.declared import PROCESSES, parser_of


def all_parsers(parser=None):
    """Yield the parser of `quorate`, and then those of all commands and subcommands."""
    parser = parser or parser_of()
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name, below in action.choices.items():
                yield from all_parsers(parser_of(name) if name in PROCESSES else below)
