"""`quorate down`: stops the local cluster."""

import argparse
import os
import signal
import time

from cli.connecting.flags import add_data_dir
from cli.up.cluster_file import ClusterFileError, running_supervisor
from runtime.settings.flags import FlagParser

DOWN_TIMEOUT_S = 60.0
DOWN_POLL_S = 0.05


def add_down(commands: "argparse._SubParsersAction[FlagParser]") -> None:
    """Add `quorate down` to the subcommands."""
    down = commands.add_parser(
        "down",
        help="stop the local cluster",
        description="Stop the cluster that `quorate up` runs on --data-dir and wait until it is gone.",
    )
    down.set_defaults(run=_down)
    add_data_dir(down)


def _down(flags: argparse.Namespace) -> int:
    if not flags.data_dir.is_dir():
        raise ClusterFileError(f"{flags.data_dir} does not exist")
    pid = running_supervisor(flags.data_dir)
    if pid is None:
        print(f"quorate: no cluster runs on {flags.data_dir}")
        return 0
    try:
        os.kill(pid, signal.SIGTERM)
    except ProcessLookupError:
        pass  # it ended by itself in this moment
    except PermissionError:
        raise ClusterFileError(f"the supervisor (pid {pid}) belongs to another user") from None
    for _ in range(round(DOWN_TIMEOUT_S / DOWN_POLL_S)):
        if running_supervisor(flags.data_dir) != pid:
            print("quorate: stopped")
            return 0
        time.sleep(DOWN_POLL_S)
    raise ClusterFileError(
        f"the supervisor (pid {pid}) has not stopped after {DOWN_TIMEOUT_S:.0f} s"
    )
