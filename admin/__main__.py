"""`python -m admin` runs the commands of `quorate`; the supervisor starts processes this way."""

import sys

from cli.start import main

if sys.argv[1:2] == ["local"]:
    # That command is built on top of this package, so only the installed program knows where it is.
    from importlib.metadata import distribution

    [program] = distribution("quorate").entry_points.select(group="console_scripts")
    sys.exit(program.load()())
sys.exit(main(sys.argv[1:]))
