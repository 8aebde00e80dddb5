"""A call that lasts, such as a watch or a pipeline: it is admitted again and again, and audited while it runs."""

from dataclasses import dataclass
from typing import Any

from catalog.access_rows import AuthMode
from datamodel.errors import DynamoDBError
from router.access.authentication import admit
from router.context import RequestContext, Services


@dataclass(slots=True)
class LongCall:
    """A `Caller` whose observers hear of it before it is served, since its router may not live to its end.

    They hear of it again if it fails, if the mode `report` would refuse it, or if its caller becomes known only
    later, because the mode was `open`.

    Attributes:
        was_served: Whether it has once passed all checks. A refusal is then of its rest only.
    """

    services: Services
    operation: str
    request: Any
    context: RequestContext
    was_served: bool = False
    _is_named: bool = False
    _is_reported: bool = False
    _has_failed: bool = False

    async def admit(self, *, may_expire: bool = False) -> None:
        """Check the call's proof under the present mode and keys. Takes and raises what `admit` does."""
        if self.services.access.mode is AuthMode.ENFORCE and not self._has_failed:
            self.context.refusal = None  # one that the call has outlived must not hide the next
        await admit(self, "dynamodb", b"", may_expire=may_expire)

    def note_served(self) -> None:
        """Note that the call has passed its checks, for the first time or again."""
        context, mode = self.context, self.services.access.mode
        is_named = self._is_named or context.principal is not None
        is_reported = self._is_reported or (context.refusal is not None and mode is AuthMode.REPORT)
        if not self.was_served or (is_named, is_reported) != (self._is_named, self._is_reported):
            self._notify(None)
        self.was_served, self._is_named, self._is_reported = True, is_named, is_reported

    def note_failure(self, error: DynamoDBError) -> None:
        """Note what ends the call. Only the first error counts."""
        if not self._has_failed:
            self._has_failed = True
            self._notify(error)

    def _notify(self, error: DynamoDBError | None) -> None:
        access = self.services.access
        if self.context.refusal is not None or self.operation in access.observed:
            access.finished(self, b"", error)
