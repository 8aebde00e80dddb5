"""Assembles the parts of an admin that erase partition keys."""

from collections.abc import Sequence

from admin.control.backups.composition import Backups
from admin.control.erasures.disks import Retentions, Rewriter
from admin.control.erasures.eraser import Eraser
from admin.control.erasures.holders import LiveHolders, Records
from admin.control.erasures.service import ErasureService, Require
from admin.control.erasures.strong_tables import Courier, stretch_catalog
from admin.control.features import AdminContext, Feature
from admin.control.reconcilers import Reconciler
from admin.control.tables.partitions import PartitionLifecycle


class ErasuresFeature(Feature):
    """Carries out erasures. Its `service` answers `quorate erase`."""

    def __init__(
        self,
        context: AdminContext,
        partitions: PartitionLifecycle,
        backups: Backups,
        retentions: Retentions,
        records: Records,
        require: Require,
    ) -> None:
        self.reconcilers: Sequence[Reconciler] = (
            Eraser(context, partitions, backups.erasures),
            Rewriter(context, retentions),
        )
        live = LiveHolders(context.catalog.view, context.region, retentions, records)
        self.service = ErasureService(context, live, backups, require)
        if (stretch := stretch_catalog(context)) is not None:
            courier = Courier(context, stretch, backups.erasures.publish, self.service.remains)
            self.reconcilers = (*self.reconcilers, courier)
