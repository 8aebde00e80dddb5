"""Simulate triggers: python -m tests.simulation.triggers --seeds 0:1000 [--mutations]."""

import sys

from tests.simulation import run_clusters
from tests.simulation.triggers.mutations import MUTATIONS
from tests.simulation.triggers.play import simulate

if __name__ == "__main__":
    sys.exit(run_clusters.main(sys.argv[1:], __doc__, simulate, MUTATIONS, "triggers"))
