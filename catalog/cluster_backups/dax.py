"""Adds the DAX clusters of a backup, with their parameter groups and subnet groups, to those of a cluster."""

from dataclasses import replace
from itertools import count
from typing import NamedTuple

from catalog.cluster_backups.omissions import NAMESAKE, Omission
from catalog.dax.rows import DaxConfiguration
from datamodel.plurals import counted
from datamodel.wording import some


class MergedDax(NamedTuple):
    """A cluster's configuration after a restore, at its present version, and what the operator is told."""

    configuration: DaxConfiguration
    notes: list[str]
    omissions: list[Omission]


def merged_dax(saved: DaxConfiguration, there: DaxConfiguration) -> MergedDax:
    """Add what is missing by name. What exists stays, and is an omission if it differs from the backup's."""
    clusters = dict(there.clusters)
    added = [each for each in saved.clusters.values() if each.name not in clusters]
    # Clients have the port in their endpoint, so each cluster keeps its own if it can.
    used = {each.port_index for each in clusters.values()}
    kept = {each.port_index for each in added}
    free = (index for index in count() if index not in used | kept)
    moved = [each.name for each in added if each.port_index in used]
    for each in added:
        clusters[each.name] = replace(each, port_index=next(free)) if each.name in moved else each
    notes = []
    if added:
        ports = 1 + max(clusters[each.name].port_index for each in added)
        tls = ", and --tls" * any(each.needs_tls for each in added)
        notes.append(
            f"DAX clusters that are restored: {some(each.name for each in added)}. Routers need --dax-ports with "
            f"at least {counted(ports, 'port')}{tls}."
        )
    if moved:
        notes.append(f"These DAX clusters get another port, since theirs is taken: {some(moved)}.")
    merged = replace(
        there,
        clusters=clusters,
        parameter_groups=saved.parameter_groups | there.parameter_groups,
        subnet_groups=saved.subnet_groups | there.subnet_groups,
    )
    return MergedDax(merged, notes, _namesakes(saved, there))


def _namesakes(saved: DaxConfiguration, there: DaxConfiguration) -> list[Omission]:
    differing = [
        ("DAX cluster", name)
        for name, each in saved.clusters.items()
        if name in there.clusters
        and replace(there.clusters[name], port_index=each.port_index) != each
    ]
    differing += [
        ("DAX parameter group", name)
        for name, each in saved.parameter_groups.items()
        if there.parameter_groups.get(name, each) != each
    ]
    differing += [
        ("DAX subnet group", name)
        for name, each in saved.subnet_groups.items()
        if there.subnet_groups.get(name, each) != each
    ]
    return [Omission(kind, name, NAMESAKE) for kind, name in differing]
