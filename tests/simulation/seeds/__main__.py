"""Renews `seeds.json`, as `recorded.py` describes."""

import sys

from tests.simulation.seeds.recorded import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
