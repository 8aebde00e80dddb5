"""Simulate encrypted clusters: python -m tests.simulation.encryption --seeds 0:1000 [--mutations]."""

import sys

from tests.simulation import run_clusters
from tests.simulation.encryption.mutations import MUTATIONS
from tests.simulation.encryption.play import simulate

if __name__ == "__main__":
    sys.exit(run_clusters.main(sys.argv[1:], __doc__, simulate, MUTATIONS, "encryption"))
