"""Which functions, versions and layers need which zip files. Backups copy those, and admins delete the others."""

from collections.abc import Iterable
from typing import NamedTuple

from catalog.identities.directory import Rows
from catalog.triggers.rows import LATEST, Code, FunctionRow
from catalog.triggers.version_rows import LayerRow, VersionRow


class ZipUser(NamedTuple):
    """A function, a version or a layer, by the words that messages have for it, and its zip files."""

    kind: str
    name: str
    zips: list[Code]

    @property
    def label(self) -> str:
        """A name that is unique among all kinds. Cluster backups store it."""
        return self.name if self.kind == "function" else f"{self.kind} {self.name}"


def user_of(row: FunctionRow | LayerRow) -> ZipUser:
    """Return what a function, a version of one, or a layer's version needs."""
    if isinstance(row, LayerRow):
        return ZipUser("layer", f"{row.name}:{row.number}", [row.code])
    if row.version_name == LATEST:
        return ZipUser("function", row.name, row.zips)
    return ZipUser("function version", f"{row.name}:{row.version_name}", row.zips)


def users_among(
    layers: Iterable[LayerRow], functions: Iterable[FunctionRow], versions: Iterable[VersionRow]
) -> list[ZipUser]:
    """Return what these rows need."""
    published = (row.function for row in versions)
    return [*map(user_of, layers), *map(user_of, functions), *map(user_of, published)]


def zip_users(catalog: Rows) -> list[ZipUser]:
    """Return what all rows of a catalog need. The versions of deleted functions need nothing."""
    functions = catalog.rows(FunctionRow).values()
    ids = {row.id for row in functions}
    versions = (row for row in catalog.rows(VersionRow).values() if row.function_id in ids)
    return users_among(catalog.rows(LayerRow).values(), functions, versions)


def zip_ids(users: Iterable[ZipUser]) -> set[str]:
    """Return the ids of the zip files that are needed."""
    return {code.zip_id for user in users for code in user.zips}
