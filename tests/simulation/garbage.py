"""Frees what a run has left."""

import gc
import sys
import warnings
from unittest import mock


def collect() -> None:
    """Let go of the dead: some of what they had begun never had its turn."""
    report = sys.unraisablehook

    def report_unless_closing(event: "sys.UnraisableHookArgs") -> None:
        # A coroutine that a kill has left inside an asynchronous generator cannot close that generator.
        if "asynchronous generator is already running" not in str(event.exc_value):
            report(event)

    with warnings.catch_warnings(), mock.patch.object(sys, "unraisablehook", report_unless_closing):
        warnings.simplefilter("ignore", RuntimeWarning)
        gc.collect()
