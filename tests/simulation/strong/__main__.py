"""Simulate strong tables in three regions: python -m tests.simulation.strong --seeds 0:1000 [--mutations]."""

import sys

from tests.simulation import run_clusters
from tests.simulation.strong.mutations import MUTATIONS
from tests.simulation.strong.play import simulate

if __name__ == "__main__":
    sys.exit(run_clusters.main(sys.argv[1:], __doc__, simulate, MUTATIONS, "strong"))
