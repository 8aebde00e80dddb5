"""Simulate shared groups: python -m tests.simulation.run_groups --seeds 0:1000 [--replay SEED] [--mutations].

What it prints is as of `run_clusters`.
"""

import sys

from tests.simulation.groups.mutations import MUTATIONS
from tests.simulation.groups.play import simulate
from tests.simulation.run_clusters import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], __doc__, simulate, MUTATIONS, "groups"))
