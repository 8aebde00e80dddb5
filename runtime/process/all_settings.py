"""The list of all settings, from which flags, variables, `quorate up` and the page of settings are made.

A new setting is an entry in a module of `runtime/settings/` and a use: a field of the process's `Options` that is
`set_by` it. Name its flag in a group of docs/run/settings.md, and `make coverage-doc` writes its row there.
Only `--region-tls` is declared here, because parsing it reads certificates, which `runtime/settings/` cannot.
"""

import argparse
import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from runtime.settings import access as access_settings
from runtime.settings import audit as audit_settings
from runtime.settings import backups as backups_settings
from runtime.settings import console as console_settings
from runtime.settings import encryption as encryption_settings
from runtime.settings import general as general_settings
from runtime.settings import history as history_settings
from runtime.settings import listeners as listener_settings
from runtime.settings import placement as placement_settings
from runtime.settings import stretch as stretch_settings
from runtime.settings import tls as tls_settings
from runtime.settings import tracing as tracing_settings
from runtime.settings import triggers as trigger_settings
from runtime.settings.flags import FlagParser
from runtime.settings.protections import check_spelling
from runtime.settings.setting import PROCESSES, Setting

if TYPE_CHECKING:
    from runtime.process.region_tls import RegionTls


def _region_tls(text: str) -> "RegionTls":
    """An argparse `type`: a folder with certificates, read."""
    from runtime.process.region_tls import RegionTls  # loads gRPC, which few commands need

    try:
        return RegionTls(Path(text))
    except OSError as error:
        raise argparse.ArgumentTypeError(f"{text}: {error}") from error


REGION_TLS = Setting(
    flag="--region-tls",
    of=PROCESSES,
    kind=_region_tls,
    default=None,
    unit="DIR",
    help="use mutual TLS between regions, with ca.crt, tls.crt and tls.key from this folder",
    default_text="no encryption",
)

SETTINGS: Final = tuple(
    each
    for names in (
        vars(general_settings),
        globals(),
        vars(placement_settings),
        vars(stretch_settings),
        vars(access_settings),
        vars(encryption_settings),
        vars(trigger_settings),
        vars(listener_settings),
        vars(tls_settings),
        vars(audit_settings),
        vars(backups_settings),
        vars(console_settings),
        vars(tracing_settings),
        vars(history_settings),
    )
    for each in tuple(names.values())
    if isinstance(each, Setting)
)
"""All settings: module by module, each in the order of its declarations."""


def parser_of(process: str, description: str) -> FlagParser:
    """The parser of a process: one of `PROCESSES`. A misspelt variable of a protection ends the process."""
    check_spelling(os.environ)
    parser = FlagParser(prog=f"quorate {process}", description=description)
    for setting in SETTINGS:
        if process in setting.of:
            setting.add_to(parser)
    return parser
