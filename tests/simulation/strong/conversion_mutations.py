"""Bugs that are put into conversions on purpose. Each switches off one rule of docs/decisions/0070."""

from admin.control.strong_tables.conversion.copier import Copier
from admin.control.strong_tables.conversion.handover import Handover
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.replicas.reads.reading import Reads
from storagenode.workers.conversions.reports import CopyReports
from tests.simulation.patching import Patch, no, rewritten, yes

CONVERSION_MUTATIONS: dict[str, tuple[Patch, ...]] = {
    "writes pass the fence": ((Evaluator, "_passes_fence", yes),),
    "reads pass the fence": ((Reads, "_is_fenced_off", no),),
    "decisions pass the fence": (
        rewritten(LeaderTransactions, "passes_fence", "(DECIDE, TRY, JOINT)", "(TRY, JOINT)"),
    ),
    "marks are not awaited": (
        rewritten(CopyReports, "_report", " and not replica.transactions.prepared", ""),
    ),
    "the fence is not awaited": (rewritten(Handover, "_drain", "if is_final:", "if True:"),),
    "late rounds are taken": (
        rewritten(Evaluator, "_evaluate_round", "batch.upto_key < last.upto_key", "False"),
    ),
    "tokens stay behind": (rewritten(Copier, "copy_round", ", *tokens]", "]"),),
    "old items are not swept": (rewritten(Copier, "_take_pages", "progress.sweeps", "False"),),
}
