"""The `quorate` command: finds the packages of the cluster and hands over to them.

They have plain names (`admin`, `proto`, `router`, ...), which an environment may know as something else: `proto`
is also proto-plus, and many a project has a folder `admin`. So an installation keeps them in a folder of their own,
which comes first on the path of this command's processes and of no other program. In a source tree they lie beside
this package.
"""

import sys
from pathlib import Path

from quorate import __version__

HERE = Path(__file__).resolve().parent


def packages_folder(here: Path = HERE) -> Path:
    """The folder that holds `admin` and its siblings."""
    private = here / "_server"
    return private if private.is_dir() else here.parent


def main() -> int:
    """Run the command with the arguments of this process; returns its exit code."""
    sys.path.insert(0, str(packages_folder()))
    from cli import start

    return start.main(sys.argv[1:], {"local": "quorate._local.main"}, __version__)
