"""The bugs that mixed runs must find: those of global tables, and two of transactions whose table is deleted."""

from tests.simulation.clusters.mutations.transactions import TRANSACTION_MUTATIONS
from tests.simulation.mixed.global_tables import mutations as of_global_tables
from tests.simulation.mixed.play import DeletionRun
from tests.simulation.planted import Harm

_OF_DELETIONS = {
    "closed without a report": Harm(
        "serializable", "linearizable list", "sum", "entry-lost", preset=DeletionRun
    ),
    "tokens have no partition": Harm("token-not-known", "token-names-two", preset=DeletionRun),
}
MUTATIONS = of_global_tables.MUTATIONS | {bug: TRANSACTION_MUTATIONS[bug] for bug in _OF_DELETIONS}
HARMS = of_global_tables.HARMS | _OF_DELETIONS
