"""The files of a bundle that are made of the cluster's status."""

import heapq
from collections.abc import Iterable, Sequence
from typing import Final

from google.protobuf.message import Message

from catalog.rows import CATALOG_GROUP
from cli.diagnosing.bundle.archive import Archive
from cli.diagnosing.bundle.fields import allowed_fields
from proto import admin_pb2
from runtime.inspection.bundle.wording import Wording, as_json

ROWS_MAX: Final = 10_000
"""Partitions, and likewise jobs, that are written. Beyond that nobody reads further, and each takes a kilobyte."""


def add_status(archive: Archive, status: admin_pb2.ClusterStatusResponse, wording: Wording) -> None:
    """Add `status.json`, `partitions.jsonl` and `jobs.jsonl`."""
    archive.add("status.json", [as_json(allowed_fields(status, wording), indent=2), "\n"])
    archive.add("partitions.jsonl", _json_lines(_most_telling(status.partitions), wording))
    archive.add("jobs.jsonl", _json_lines(status.jobs[:ROWS_MAX], wording))
    if (count := len(status.partitions)) > ROWS_MAX:
        archive.shortened.append(
            f"partitions.jsonl has {ROWS_MAX} of {count} partitions: those in trouble, then the busiest"
        )
    if (count := len(status.jobs)) > ROWS_MAX:
        archive.shortened.append(f"jobs.jsonl has the oldest {ROWS_MAX} of {count} jobs")


def _json_lines(messages: Iterable[Message], wording: Wording) -> Iterable[str]:
    return (as_json(allowed_fields(each, wording)) + "\n" for each in messages)


def _most_telling(
    partitions: Sequence[admin_pb2.PartitionState],
) -> Iterable[admin_pb2.PartitionState]:
    """Return at most `ROWS_MAX` partitions, in their order."""

    def weight(position: int) -> tuple[bool, bool, int, float]:
        each = partitions[position]
        absent = sum(replica.role not in ("leader", "follower") for replica in each.replicas)
        load = each.read_units_s + each.write_units_s + each.refused_s
        return each.group == CATALOG_GROUP, not each.leader_node_id, absent, load

    chosen = heapq.nlargest(ROWS_MAX, range(len(partitions)), key=weight)
    return (partitions[position] for position in sorted(chosen))
