"""`quorate console`: opens the console in a browser."""

import argparse
import os
import sys
from typing import Any
from urllib.parse import urlsplit

from cli.connecting.flags import add_cluster
from cli.up.cluster_file import ClusterFile

DEFAULT_ENDPOINT = "http://127.0.0.1:8000"


def _endpoint(text: str) -> str:
    try:
        parts = urlsplit(text)
        is_plain = not (parts.query or parts.fragment or parts.username) and parts.port != 0
        if parts.scheme in ("http", "https") and parts.hostname and is_plain:
            return text.rstrip("/")
    except ValueError:
        pass
    raise argparse.ArgumentTypeError(f"expected an address such as {DEFAULT_ENDPOINT}")


def add_console(commands: Any) -> None:
    """Add `quorate console` to the subcommands."""
    parser = commands.add_parser(
        "console",
        help="open the console in a browser",
        description="Print the address of the console, and open it in a browser if there is one.",
    )
    parser.set_defaults(run=_console)
    add_cluster(parser)
    parser.add_argument(
        "endpoint",
        metavar="URL",
        nargs="?",
        type=_endpoint,
        help="a router or `quorate local`, instead of the cluster of --admin or --data-dir",
    )
    parser.add_argument("--no-browser", action="store_true", help="only print the address")


def _console(flags: argparse.Namespace) -> int:
    import webbrowser  # the other commands start faster without these

    from cli.client.choosing import find_cluster

    if not (endpoint := flags.endpoint):
        found = find_cluster(
            flags, os.environ, f"a URL, as in `quorate console {DEFAULT_ENDPOINT}`"
        )
        endpoint = found.endpoint() if isinstance(found, ClusterFile) else found.url
    url = f"{endpoint}/console/"
    print(url, flush=True)
    if not flags.no_browser and not webbrowser.open(url):
        print("quorate: found no browser; open the address yourself", file=sys.stderr)
    return 0
