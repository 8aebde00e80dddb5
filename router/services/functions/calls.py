"""The state and the shared steps of one operation of Lambda's API: look-ups, permissions, writes and paging."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any, Final, TypeVar
from uuid import UUID

from catalog.triggers.rows import LATEST, FunctionRow, MappingRow, Members
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionCounter, VersionRow
from datamodel.listings import page_of
from datamodel.policies.variables import ContextValue
from router.access.authorisation import decide, is_checked, require
from router.access.permissions.resources import TagKeys
from router.services.serving import ServiceCall
from runtime.cluster.catalog import RowWrite, insert, update
from runtime.triggers.roles import ExecutionRoles
from services.triggers.errors import InvalidValue, NotFound, StorageFull
from services.triggers.functions import Account, Reference
from services.triggers.versions import VERSIONS_MAX, Share, shares_of

PAGE_ROWS: Final = 50
"""AWS's most functions, versions, aliases or layers in one answer."""

_ACTIONS: Final = {"Invoke": "InvokeFunction", "GetLayerVersionByArn": "GetLayerVersion"}
"""The operations whose permission has another name."""
_Row = TypeVar("_Row")


class LambdaCall:
    """One attempt at an operation of Lambda's API.

    Attributes:
        writes: The changes of the catalog. They are written together when the operation has returned. If a row has
            changed meanwhile, the whole operation runs again.
        is_done: The answer is delayed briefly until this is true, so that a client's next call finds the change in
            force.
    """

    def __init__(self, caller: ServiceCall, request: Members) -> None:
        self.caller, self.request = caller, request
        self.services = services = caller.services
        self.view = services.catalog.view
        self.account = Account(services.region, services.account_id)
        self.now_ms = int(services.wall_clock() * 1000)
        self.writes: list[RowWrite] = []
        self.is_done: Callable[[], bool] = lambda: True

    def new_id(self) -> str:
        """Return a random UUID."""
        return str(UUID(bytes=self.services.random_bytes(16), version=4))

    def require(
        self, resource: str = "*", row: FunctionRow | MappingRow | None = None, function: str = ""
    ) -> None:
        """Demand the operation's permission. `function` is that of a mapping, for `lambda:FunctionArn`."""
        keys = self._condition_keys(row, function)
        require(self.caller, self._action, resource, keys)
        if self.caller.name.startswith("Create") and keys.added:
            tagged = self.account.arn("event-source-mapping", "*") if function else resource
            require(self.caller, "lambda:TagResource", tagged, keys)

    @property
    def _action(self) -> str:
        return f"lambda:{_ACTIONS.get(self.caller.name, self.caller.name)}"

    def _condition_keys(self, row: FunctionRow | MappingRow | None, function: str = "") -> TagKeys:
        others: dict[str, ContextValue] = {
            "lambda:functionarn": self.account.arn("function", function) if function else None,
            "lambda:layer": tuple(self.request.get("Layers", ())) or None,
        }
        tags = () if row is None else row.tags.items()
        return TagKeys(tags, self.request.get("Tags", {}), self.request.get("TagKeys", ()), others)

    def check_role(self, function: FunctionRow, mapping: MappingRow | None = None) -> None:
        """Demand that a function's role can do its work, as far as the router's mode requires that."""
        if not is_checked(self.caller):
            return
        access = self.services.access
        roles = ExecutionRoles(self.view, access.identities, self.account, self.services.wall_clock)
        try:
            roles.session(function)
            if mapping is not None:
                roles.check_mapping(function, mapping)
        except InvalidValue as error:
            access.refuse(self.caller.context, self.caller.operation, error)

    def qualified(self, member: str = "FunctionName") -> tuple[FunctionRow, str]:
        """Return the function and the qualifier that a request names, once the caller has the permission on them.

        The qualifier is empty if there is none. It may name nothing.
        """
        name, derived = self.account.reference(self.request[member])
        qualifier = self.request.get("Qualifier", derived)
        if derived not in ("", qualifier):
            raise InvalidValue(
                "The derived qualifier from the function name does not match the specified qualifier."
            )
        row = self.view.rows(FunctionRow).get(name)
        self.require(self._judged_arn(Reference(name, qualifier), row), row)
        if row is None:
            raise NotFound(f"Function not found: {self.account.arn('function', name, qualifier)}")
        return row, qualifier

    def _judged_arn(self, reference: Reference, row: FunctionRow | None) -> str:
        """Return the ARN by which policies judge a request: as on AWS, it has the request's qualifier.

        Stored policies may name `$LATEST` by the ARN without it. So that they go on working, both ARNs count for
        it: an explicit deny of either refuses, and otherwise it is enough that one is allowed.
        """
        arn, plain = (self.account.arn("function", *each) for each in (reference, reference[:1]))
        has_policies = is_checked(self.caller) and self.caller.context.principal is not None
        if reference.qualifier != LATEST or not has_policies:
            return arn
        keys = self._condition_keys(row)
        own, other = (decide(self.caller, self._action, each, keys) for each in (arn, plain))
        is_settled = own.is_explicit_deny or not (other.is_allowed or other.is_explicit_deny)
        return arn if is_settled else plain

    def function(self) -> FunctionRow:
        """Return the function of an operation that does not apply to a single version or alias."""
        row, qualifier = self.qualified()
        if qualifier not in ("", LATEST):
            raise InvalidValue(
                f"{self.caller.name} applies to a function, not to its version or alias {qualifier}"
            )
        return row

    def shares(self, function: FunctionRow, qualifier: str) -> list[Share]:
        """Return the versions that a qualifier reaches, an alias's main one first. Raises `NotFound`."""
        if not (shares := shares_of(self.view, function, qualifier)):
            arn = self.account.arn("function", function.name, qualifier)
            raise NotFound(f"Function not found: {arn}")
        return shares

    def mapping(self, uuid: str) -> MappingRow:
        """Return a mapping, once the caller has the operation's permission on it."""
        row = self.view.rows(MappingRow).get(uuid)
        self.require(
            self.account.arn("event-source-mapping", uuid), row, "" if row is None else row.function
        )
        if row is None:
            raise NotFound
        return row

    def add(self, row: FunctionRow | VersionRow | AliasRow | LayerRow | VersionCounter) -> None:
        """Store a new row."""
        self.writes.append(insert(replace(row, version=self.services.catalog.first_version)))

    def change(
        self, row: FunctionRow | MappingRow | AliasRow | VersionCounter, **fields: Any
    ) -> None:
        """Add a write that replaces a row.

        Without `fields` it only raises the row's version, which makes concurrent operations on that row conflict.
        """
        self.writes.append(update(replace(row, **fields, version=row.version + 1)))

    def next_number(self, name: str) -> int:
        """Take the next number of a `VersionCounter`."""
        if (counter := self.view.rows(VersionCounter).get(name)) is None:
            self.add(VersionCounter(name, 1))
            return 1
        self.change(counter, last=counter.last + 1)
        return counter.last + 1

    def check_room(self, row_type: type[VersionRow | AliasRow | LayerRow], plural: str) -> None:
        """Raise `StorageFull` if the cluster may have no further row of a kind."""
        if len(self.view.rows(row_type)) >= VERSIONS_MAX:
            raise StorageFull(f"A cluster can have at most {VERSIONS_MAX} {plural}: delete some")

    def page(
        self, member: str, rows: Mapping[str, _Row], describe: Callable[[_Row], Members], most: int
    ) -> Members:
        """Return the requested page of rows, in the order of their names."""
        limit = min(self.request.get("MaxItems", most), most)
        page, last = page_of(rows, self.request.get("Marker"), limit)
        return {member: list(map(describe, page)), "NextMarker": last}
