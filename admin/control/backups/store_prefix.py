"""Where this cluster writes in the backup store."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from runtime.archive.formats import store_prefix_of
from runtime.objects.store import ObjectStore, StoreUnavailable

NO_STORE: Final = "the acting admin has no --backup-store"


@dataclass(frozen=True, slots=True)
class StorePrefix:
    """The admin's backup store, if it has one, and the cluster's folder in it."""

    given: ObjectStore | None
    region: str
    cluster_id: Callable[[], str]

    @property
    def why_not(self) -> str:
        """Why nothing can be written; empty if it can."""
        if self.given is None:
            return NO_STORE
        return "" if self.cluster_id() else "the cluster's id is not known yet"

    @property
    def store(self) -> ObjectStore:
        """The store. Raises `StoreUnavailable` if there is none."""
        if self.given is None:
            raise StoreUnavailable(NO_STORE)
        return self.given

    @property
    def folder(self) -> str:
        """The cluster's folder. Raises `StoreUnavailable` while nothing can be written."""
        if self.why_not:
            raise StoreUnavailable(self.why_not)
        return store_prefix_of(self.region, self.cluster_id())
