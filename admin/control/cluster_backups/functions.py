"""Restores functions with their versions and aliases, layers, and the zip files of all of them.

Every step may be repeated. What exists under a name is never replaced. A function that is here with the backup's
revision gets the versions and aliases that it lacks; one with another revision gets none.
"""

import asyncio
from collections.abc import Awaitable, Iterable
from dataclasses import replace
from uuid import UUID

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.saved_rows import ParsedRows
from admin.control.cluster_backups.stored import PlannedFunction, PlannedServices
from admin.control.cluster_backups.targets import Origin, Remarks, Target
from catalog.cluster_backups.omissions import NAMESAKE, Omission
from catalog.cluster_backups.rows import RestoreOrderRow
from catalog.stored_rows import row_key
from catalog.triggers.rows import LATEST, Code, FunctionRow
from catalog.triggers.version_rows import AliasRow, LayerRow, VersionCounter, VersionRow
from datamodel.wording import some
from runtime.archive.formats import Damaged
from runtime.cluster.catalog import insert, unchanged, update
from runtime.objects.store import ObjectStore
from runtime.triggers.store import digest_of
from services.triggers.functions import FUNCTIONS_MAX
from services.triggers.versions import VERSIONS_MAX, alias_of, version_of
from services.triggers.zip_users import ZipUser, user_of


class FunctionPlanner:
    """Plans this part of one restore, and adds to its remarks. It reads each zip file of the restore."""

    def __init__(
        self,
        context: BackupContext,
        target: Target,
        origin: Origin,
        remarks: Remarks,
        without_code: Iterable[str],
    ) -> None:
        self._context, self._view, self._origin = context, target.view, origin
        self._remarks, self._without_code = remarks, set(without_code)
        self._copies: dict[str, Code] = {}  # by the zip file's id in the backup
        self._code_keys: dict[str, str] = {}
        self._versions: list[VersionRow] = []
        self._aliases: list[AliasRow] = []

    async def plan(self, saved: ParsedRows) -> PlannedServices:
        """Return what is added. Raises `Refused` if the cluster would pass a limit, or `StoreError`."""
        layers = [layer for row in saved.of(LayerRow) if (layer := await self._layer(row))]
        functions = [
            each for row in saved.of(FunctionRow) if (each := await self._function(row, saved))
        ]
        added = [row.name for row in functions if row.name not in self._view.rows(FunctionRow)]
        for row_type, count, most, plural in (
            (FunctionRow, len(added), FUNCTIONS_MAX, "functions"),
            (VersionRow, len(self._versions), VERSIONS_MAX, "versions of functions"),
            (AliasRow, len(self._aliases), VERSIONS_MAX, "aliases"),
            (LayerRow, len(layers), VERSIONS_MAX, "versions of layers"),
        ):
            if len(self._view.rows(row_type)) + count > most:
                raise Refused(f"this cluster would have more than {most} {plural}")
        if added:
            self._remarks.notes.append(
                f"Functions that are restored: {some(added)}. They run as far as this "
                "cluster's --function-code and --function-hosts allow."
            )
        if layers:
            names = some({row.name for row in layers})
            self._remarks.notes.append(f"Layers that are restored: {names}.")
        planned = [
            PlannedFunction(row, self._code_keys.get(row.code.zip_id, "")) for row in functions
        ]
        counters = self._view.rows(VersionCounter)
        return PlannedServices(
            functions=tuple(each for each in planned if not each.row.has_layers_or_bootstrap),
            newer_functions=tuple(each for each in planned if each.row.has_layers_or_bootstrap),
            versions=tuple(self._versions),
            aliases=tuple(self._aliases),
            layers=tuple(layers),
            counters=tuple(
                row
                for row in saved.of(VersionCounter)
                if row.name not in counters or counters[row.name].last < row.last
            ),
            code_keys=self._code_keys,
        )

    async def _layer(self, row: LayerRow) -> LayerRow | None:
        user, there = user_of(row), self._view.row(row_key(row))
        if isinstance(there, LayerRow):
            if there.code.sha256 != row.code.sha256:
                self._remarks.omissions.append(Omission(user.kind, user.name, NAMESAKE))
            return None
        is_whole = await self._plan_zips(user)
        return replace(row, code=self._copies[row.code.zip_id]) if is_whole else None

    async def _function(self, row: FunctionRow, saved: ParsedRows) -> FunctionRow | None:
        """Plan a function's versions and aliases. Return the function if it is added, or if some of those are."""
        there = self._view.rows(FunctionRow).get(row.name)
        if there is not None and there.revision != row.revision:
            self._remarks.omissions.append(Omission("function", row.name, NAMESAKE))
            return None
        if (function := there or await self._copy_of(row)) is None:
            return None
        if row.id and not (there and there.id):
            # A new id, because this cluster may be removing the versions of a function that it once had.
            function = replace(function, id=self._new_id())
        before = len(self._versions), len(self._aliases)
        names = {LATEST}
        for version in saved.of(VersionRow):
            if version.function_id == row.id and await self._version(function, version):
                names.add(version.function.version_name)
        for alias in saved.of(AliasRow):
            if alias.function_id == row.id:
                self._alias(function, alias, has_versions=names >= {alias.target, *alias.weights})
        has_grown = before != (len(self._versions), len(self._aliases))
        return function if there is None or has_grown else None

    async def _version(self, function: FunctionRow, row: VersionRow) -> bool:
        """Plan a version of a function. Return whether the function will have it."""
        if (there := version_of(self._view, function, row.function.version_name)) is not None:
            if there.revision != row.function.revision:
                user = user_of(there)
                self._remarks.omissions.append(Omission(user.kind, user.name, NAMESAKE))
            return there.revision == row.function.revision
        if (copy := await self._copy_of(row.function)) is not None:
            self._versions.append(replace(row, function=replace(copy, id=function.id)))
        return copy is not None

    def _alias(self, function: FunctionRow, row: AliasRow, *, has_versions: bool) -> None:
        name, there = f"{function.name}:{row.name}", alias_of(self._view, function, row.name)
        if there is not None:
            if there.revision != row.revision:
                self._remarks.omissions.append(Omission("function alias", name, NAMESAKE))
        elif has_versions:
            if self._remarks.may_add("function alias", name):
                self._aliases.append(replace(row, function_id=function.id))
        else:
            # Whether the loss is accepted was decided for the version, which has an omission of its own.
            reason = "its version is left out"
            self._remarks.omissions.append(
                Omission("function alias", name, reason, is_accepted=True)
            )

    async def _copy_of(self, row: FunctionRow) -> FunctionRow | None:
        """Return a function or a version with the new ids of its zip files; None if one of them is lost."""
        if not await self._plan_zips(user_of(row)):
            return None
        layers = tuple(replace(each, code=self._copies[each.code.zip_id]) for each in row.layers)
        return replace(row, code=self._copies.get(row.code.zip_id, row.code), layers=layers)

    async def _plan_zips(self, user: ZipUser) -> bool:
        """Read the zip files of a row, each only once in a restore. Return whether all are whole."""
        if user.label in self._without_code:
            return False  # the backup's own omissions name it
        if not self._remarks.may_add(user.kind, user.name):
            return False
        backup = self._origin.backup
        assert backup is not None, "a copy of the catalog belongs to a backup"
        for code in user.zips:
            if code.zip_id not in self._copies:
                key = stored.code_key(backup.home, backup.backup_id, code.zip_id)
                try:
                    await _read_code(self._context.store, key, code)
                except Damaged as error:
                    self._remarks.damage(Omission(user.kind, user.name, str(error)))
                    return False
                # A new id, because this cluster may be deleting the zip file of a function that it once had.
                copy = self._copies[code.zip_id] = replace(code, zip_id=self._new_id())
                self._code_keys[copy.zip_id] = key
        return True

    def _new_id(self) -> str:
        return str(UUID(bytes=self._context.random_bytes(16), version=4))


async def _read_code(store: ObjectStore, key: str, code: Code) -> bytes:
    data = await stored.read(store, key, bytes)
    if await asyncio.to_thread(digest_of, data) != code.sha256:
        raise Damaged(f"{key} holds other code")
    return data


class FunctionRestorer:
    """Adds what `FunctionPlanner` has planned. An admin that has lost `order` to another writes no row."""

    def __init__(
        self, context: BackupContext, planned: PlannedServices, order: RestoreOrderRow
    ) -> None:
        self._context, self._catalog = context, context.catalog
        self._planned, self._order = planned, order
        # The plan of an admin that knows no layers has the keys only in its functions.
        self._keys = {each.row.code.zip_id: each.code_key for each in planned.functions}
        self._keys |= planned.code_keys
        self._uploaded: set[str] = set()
        self._failures: list[str] = []

    async def add(self) -> list[str]:
        """Add everything, and return why some of it has failed. Raises as `services.add_services`."""
        planned = self._planned
        for counter in planned.counters:  # first, so that no client is given a restored number
            await self._raise_counter(counter)
        for layer in planned.layers:
            await self._attempt(user_of(layer), self._add_layer(layer))
        for each in (*planned.functions, *planned.newer_functions):
            await self._attempt(user_of(each.row), self._add_function(each.row))
        return self._failures

    async def _attempt(self, user: ZipUser, step: Awaitable[None]) -> None:
        try:
            await step
        except (Damaged, Refused) as error:
            self._failures.append(f"{user.kind} {user.name}: {error}")

    async def _raise_counter(self, row: VersionCounter) -> None:
        if (there := await self._catalog.fetch(VersionCounter, row.name)) is None:
            await self._insert(row)
        elif there.last < row.last:
            raised = replace(row, version=there.version + 1)
            await self._catalog.write([update(raised), unchanged(self._order)])

    async def _add_layer(self, row: LayerRow) -> None:
        there = await self._catalog.fetch_row(row_key(row))
        if there is None:
            await self._insert(row, [row.code])
        elif isinstance(there, LayerRow) and there.code.sha256 != row.code.sha256:
            raise Refused("somebody has published it meanwhile")

    async def _add_function(self, row: FunctionRow) -> None:
        there = await self._catalog.fetch(FunctionRow, row.name)
        if there is None:
            await self._insert(row, row.zips)
        elif there.revision != row.revision or (row.id and there.id not in ("", row.id)):
            raise Refused("somebody has created or changed it meanwhile")
        elif row.id and not there.id:
            named = replace(there, id=row.id, version=there.version + 1)
            await self._catalog.write([update(named), unchanged(self._order)])
        for version in self._planned.versions:
            if version.function_id == row.id and not await self._has(version):
                await self._insert(version, version.function.zips)
        for alias in self._planned.aliases:
            if alias.function_id == row.id and not await self._has(alias):
                await self._insert(alias)

    async def _has(self, row: VersionRow | AliasRow) -> bool:
        return await self._catalog.fetch_row(row_key(row)) is not None

    async def _insert(
        self,
        row: FunctionRow | VersionRow | AliasRow | LayerRow | VersionCounter,
        zips: Iterable[Code] = (),
    ) -> None:
        for code in zips:
            if code.zip_id not in self._uploaded:
                if code.zip_id not in self._keys:  # it was this cluster's own
                    raise Refused("somebody has deleted it meanwhile")
                data = await _read_code(self._context.store, self._keys[code.zip_id], code)
                await self._context.triggers.put_zip(code.zip_id, data)
                self._uploaded.add(code.zip_id)
        row = replace(row, version=self._catalog.first_version)
        await self._catalog.write([insert(row), unchanged(self._order)])
