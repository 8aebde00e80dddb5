"""The flags that the commands on items share: which endpoint they call, and how fast they write."""

import argparse
from typing import Final

from cli.connecting.flags import add_credentials, add_data_dir
from cli.copying.parser import PARALLEL_MAX
from runtime.settings.flags import whole_number

PARALLEL: Final = 8
ON_DEMAND_WRITE_UNITS: Final = 1000
"""The default pace for a table without a limit: what one partition of DynamoDB serves."""


def add_endpoint(parser: argparse.ArgumentParser, *, alone: bool = False) -> None:
    """Add the flags that `endpoint.open_endpoint` reads.

    A command that also calls an admin has `--data-dir` and `--credentials` from `add_asked`. Any other is `alone`,
    and gets them here.
    """
    parser.add_argument(
        "--endpoint-url",
        metavar="URL",
        help="the endpoint of DynamoDB's API, or aws (default: that of the cluster on --data-dir)",
    )
    parser.add_argument(
        "--region",
        metavar="NAME",
        help="the endpoint's region (default: a Quorate cluster's own, else AWS_REGION)",
    )
    parser.add_argument(
        "--profile", metavar="NAME", help="the profile in ~/.aws that signs for the endpoint"
    )
    if alone:
        add_data_dir(parser)
        add_credentials(parser)


def add_parallel(parser: argparse.ArgumentParser, default: int = PARALLEL) -> None:
    """Add `--parallel`."""
    parser.add_argument(
        "--parallel",
        type=whole_number(1, PARALLEL_MAX),
        default=default,
        metavar="N",
        help=f"the most requests that run at a time (default: {default})",
    )


def add_pace(parser: argparse.ArgumentParser, parallel: int = PARALLEL) -> None:
    """Add the flags for `pacing.WritePace`, and `--parallel`."""
    parser.add_argument(
        "--rate",
        type=whole_number(1, 10**9),
        metavar="ITEMS",
        help="the most items that are written in a second (default: no limit but --write-units)",
    )
    parser.add_argument(
        "--write-units",
        type=whole_number(1, 10**9),
        metavar="N",
        help="the most write units that are used in a second (default: a quarter of the table's capacity, or"
        f" {ON_DEMAND_WRITE_UNITS} on demand)",
    )
    add_parallel(parser, parallel)
