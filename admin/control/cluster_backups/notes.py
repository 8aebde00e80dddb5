"""The notes in the answer to a restore: the consequences of what is restored. Pure."""

from collections.abc import Iterator, Sequence

from admin.control.cluster_backups.stored import RestorePlan
from catalog.cluster_backups.identities import missing_rows
from catalog.cluster_backups.settings import expiry_attribute
from catalog.identities.directory import Directory
from catalog.identities.rows import AccessKey
from catalog.json_rows import table_of_text
from datamodel.plurals import counted
from datamodel.wording import some


def _about(names: Sequence[str], sentence: str) -> Iterator[str]:
    if names:
        yield sentence.format(some(names))


def table_notes(plan: RestorePlan, directory: Directory) -> Iterator[str]:
    """Yield the notes about a plan's tables. `directory` has this cluster's identities."""
    tables = [(each, table_of_text(each.source)) for each in plan.tables]
    with_settings = [(each, source) for each, source in tables if each.attachments is not None]
    yield from _about(
        [each.name for each, source in with_settings if expiry_attribute(source)],
        "WARNING: Time to live is switched on for {} once the items are in. It then deletes every item that has "
        "expired since the moment; --without-ttl leaves it off.",
    )
    yield from _about(
        [each.name for each, source in with_settings if source.stream is not None],
        "The stream of {} begins empty and has a new ARN. Its consumers must start again.",
    )
    replicated = {each.name: source.replication for each, source in tables if source.replication}
    regions = some(replica.region for each in replicated.values() for replica in each.replicas)
    yield from _about(
        list(replicated),
        f"Replicas in other regions ({regions}) are not joined. These tables stand alone here: {{}}.",
    )
    strong = {
        each.name: source.strong for each, source in tables if source.strong and not each.is_replica
    }
    regions = some(sorted({member.region for each in strong.values() for member in each.replicas}))
    yield from _about(
        list(strong),
        f"These are strong tables, which their regions ({regions}) serve once the items are in: {{}}. One that has "
        "become regional since the moment is deleted again, unless --to gives it another name.",
    )
    coming = {row.id for row in plan.identities.rows()}
    yield from _about(
        [
            each.name
            for each in plan.tables
            for policy in (() if each.attachments is None else each.attachments.policies)
            for _, unique_id in policy.bindings
            if unique_id not in coming and directory.by_id(unique_id) is None
        ],
        "The resource policy of {} names users or roles that this cluster does not have. What it allows them, it "
        "allows no namesake until it is put again.",
    )


def access_notes(plan: RestorePlan, directory: Directory) -> Iterator[str]:
    """Yield the notes about who may do what after a restore of the whole."""
    missing = missing_rows(plan.identities, directory)
    keys = sum(isinstance(row, AccessKey) for row in missing)
    if missing:
        yield (
            f"Users, groups, roles, policies and providers that are added: {len(missing) - keys}, with "
            f"{counted(keys, 'access key')}."
        )
    if kept := len(plan.identities.rows()) - len(missing):
        yield f"Identities and keys that this cluster has already stay as they are: {kept}."
    yield "This cluster keeps its own root keys, authentication mode and regions. No session is restored."
