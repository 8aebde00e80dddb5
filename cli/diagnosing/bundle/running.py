"""Runs `quorate doctor --bundle`: asks for one thing after another, and writes whatever it has got.

Each thing is a call of its own, with its own permission and deadline. One that fails is listed as missing, so a
cluster without a majority, or without an admin, still gives a bundle.
"""

import argparse
import importlib
import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import grpc

from admin.control.diagnosis.bundle import GATHERING_S_MAX, gather_parts
from admin.control.diagnosis.slow_requests import ask_routers, merged
from cli.base.escaping import printable
from cli.connecting.connection import NotAdmitted, admin_stub
from cli.connecting.flags import find_admin
from cli.diagnosing.bundle.archive import Archive
from cli.diagnosing.bundle.fields import allowed_fields, allowed_findings
from cli.diagnosing.bundle.status import add_status
from cli.diagnosing.doctor.running import STATUS_S, examine
from cli.diagnosing.reaching import reach
from cli.up.cluster_file import ClusterFileError
from datamodel.plurals import counted
from proto import admin_pb2
from runtime import durable
from runtime.inspection.asking import Inspection
from runtime.inspection.bundle.part import FILES, read_part, versions
from runtime.inspection.bundle.wording import Wording, as_json, loaded_literals
from runtime.inspection.slow_requests import LIMIT_MAX, Question
from runtime.process.channels import LARGE_ANSWERS
from runtime.settings.setting import PROCESSES, ROUTER

STANDARD_OUTPUT: Final = Path("-")
"""The way out of a container whose file system is read-only."""
EXIT_INCOMPLETE: Final = 3
"""The exit code if the bundle is written, but something is missing from it."""
_NONE_FOUND: Final = "none has a link to a node that can be asked"
PARTS_BYTES_MAX: Final = 128 << 20
"""The size of packed parts from which no further one is kept. Most have less than 100 kB."""
WAITS_MAX: Final = 5
"""How many timeouts a call may need in a row: two for each of two rounds that find the processes, one to ask."""


def run_bundle(flags: argparse.Namespace) -> int:
    """Write the bundle, say what it lacks, and return the exit code.

    Raises:
        NotAdmitted: The caller may not collect a bundle.
        ClusterFileError: No file was written. The text says why.
    """
    path: Path = flags.bundle
    if flags.machine is not None or flags.json:
        raise ClusterFileError("--bundle does not go with --machine or --json")
    _check_target(path)
    bundle = _Gathering(flags)
    try:
        bundle.gather()
        _write(path, content := bundle.archive.finish(bundle.summary))
    except KeyboardInterrupt:
        return 130
    missing = [f"missing: {what}: {why}" for what, why in bundle.archive.missing]
    place = "the bundle" if path == STANDARD_OUTPUT else path
    wrote = f"Wrote {place} ({len(content) // 1000} kB). Its README.txt says what it discloses."
    for line in (*bundle.summary, *bundle.archive.notes, *missing, wrote):
        print(printable(line), file=sys.stderr if path == STANDARD_OUTPUT else sys.stdout)
    return EXIT_INCOMPLETE if missing else 0


def _check_target(path: Path) -> None:
    """Fail at once, and not after a minute of gathering."""
    if path == STANDARD_OUTPUT:
        if sys.stdout.isatty():
            raise ClusterFileError(
                "a zip file is not written to a terminal: redirect the output to a file"
            )
        return
    if os.path.lexists(path):
        raise ClusterFileError(f"{path} exists, and is not overwritten: name a new file")
    if not os.path.isdir(path.parent) or not os.access(path.parent, os.W_OK | os.X_OK):
        raise ClusterFileError(f"{path.parent} is not a directory that this user can write to")


def _write(path: Path, content: bytes) -> None:
    try:
        if path == STANDARD_OUTPUT:
            sys.stdout.buffer.write(content)
            sys.stdout.buffer.flush()
            return
        is_written = durable.write_file(path, content, replace=False)
    except OSError as error:
        raise ClusterFileError(f"cannot write {path}: {error.strerror}") from None
    if not is_written:
        raise ClusterFileError(f"{path} was created meanwhile, and is not overwritten")


class _Gathering:
    """Fills an archive.

    Attributes:
        summary: The first lines of the table of contents, one for each thing that was gathered.
    """

    def __init__(self, flags: argparse.Namespace) -> None:
        self.archive = Archive(datetime.now(UTC))  # noqa: TID251
        self.summary: list[str] = []
        self._flags = flags
        self._wording = Wording()
        self._failures: list[str] = []
        self._table_names: set[str] = set()
        self._is_stretch_cluster = False

    def gather(self) -> None:
        """Add everything that can be had. Raises as `run_bundle`."""
        # The admin has written the status's sentences, so its literals must be known here.
        importlib.import_module("admin.composition")
        for literals in loaded_literals():
            self._wording.learn(literals)
        # Processes come first: their stacks then show the trouble, and not the doctor's probes.
        with self._attempt("all processes"):
            self._add_processes()
        with self._attempt("status, partitions and jobs", "ClusterStatus"):
            self._add_status()
        with self._attempt("slow requests", "SlowRequests"):
            self._add_slow_requests()
        with self._attempt("findings", "Diagnose"):
            self._add_findings()
        if not self.summary:
            reasons = self._failures or [f"{what}: {why}" for what, why in self.archive.missing]
            raise ClusterFileError(f"nothing answers, so no bundle was written: {reasons[0]}")

    @contextmanager
    def _attempt(self, what: str, method: str = "") -> Iterator[None]:
        """List `what` as missing if the block fails. Without the name of a `method`, a refusal ends the command.

        Reasons are our own sentences, because a refusal names its caller, and an admin's error may say anything.
        """
        try:
            yield
            return
        except NotAdmitted:
            if not method:
                raise
            why = f"the admin process has refused the caller, who needs quorate:{method}"
        except grpc.RpcError as error:
            why = f"only an admin process has them, and the call has ended with {error.code().name}"
        except ClusterFileError as error:
            self._failures.append(str(error))
            why = re.split(r"[.:] ", str(error))[0]
        self.archive.missing.append((what, why))

    def _add_processes(self) -> None:
        parts, note = reach(self._flags, self._parts_by_admin, _parts_directly, self._flags.timeout)
        if note:
            self.archive.notes.append(f"Note: {note}.")
            self._flags.skips_admin = True
        found: dict[str, dict[str, str]] = {}
        for each in sorted(parts.kept, key=lambda each: each.name):
            if each.error:
                self.archive.missing.append((each.name, each.error))
                continue
            try:
                part = read_part(each.part)
            except ValueError as error:
                self.archive.missing.append((each.name, str(error)))
                continue
            folder = self.archive.new_folder(each.name)
            found[folder] = {"role": each.role, **part.versions}
            for name in FILES:
                self.archive.add(f"processes/{folder}/{name}", [part.files.get(name, "")])
            self.archive.shortened += [f"processes/{folder}: {text}" for text in part.omissions]
        for role in sorted(set(PROCESSES) - {each.role for each in parts.kept}):
            self.archive.missing.append((f"any {role}", _NONE_FOUND))
        everyone = {"command": versions(), "processes": found}
        self.archive.add("versions.json", [as_json(everyone, indent=2), "\n"])
        if found:
            self.summary.append(
                f"{len(found)} of the {len(parts.kept)} processes that were found have answered."
                " A router or an admin that is down is not found."
            )

    def _parts_by_admin(self, stub: Any) -> "_Parts":
        timeout_s, parts = self._flags.timeout, _Parts()
        request = admin_pb2.CollectBundleRequest(timeout_s=timeout_s)
        for each in stub.CollectBundle(request, timeout=WAITS_MAX * timeout_s + GATHERING_S_MAX):
            parts.add(each)
        return parts

    def _add_status(self) -> None:
        with admin_stub(find_admin(self._flags)[0], LARGE_ANSWERS) as stub:
            status = stub.ClusterStatus(
                admin_pb2.ClusterStatusRequest(asks_regions=True), timeout=STATUS_S
            )
        if not status.nodes:
            self.archive.missing.append(
                ("status, partitions and jobs", "the admin process has no catalog yet")
            )
            return
        add_status(self.archive, status, self._wording)
        self._table_names = {table.name for table in status.tables}
        self._is_stretch_cluster = status.stretch.is_this_cluster
        if self._is_stretch_cluster:  # it has no routers, which is known only now
            with suppress(ValueError):
                self.archive.missing.remove((f"any {ROUTER}", _NONE_FOUND))
        leaderless = sum(not each.leader_node_id for each in status.partitions)
        self.summary.append(
            f"The cluster is {'healthy' if status.is_healthy else 'NOT healthy'}:"
            f" {counted(len(status.partitions), 'partition')}, {leaderless} without a leader,"
            f" {counted(len(status.jobs), 'job')}."
        )
        if not status.is_catalog_current:
            self.archive.notes.append(
                "Note: the catalog does not answer, so tables and jobs are as last known."
            )

    def _add_slow_requests(self) -> None:
        def through_admin(stub: Any) -> admin_pb2.SlowRequestsResponse:
            request = admin_pb2.SlowRequestsRequest(limit=LIMIT_MAX)
            answer: admin_pb2.SlowRequestsResponse = stub.SlowRequests(request, timeout=STATUS_S)
            return answer

        async def directly(inspection: Inspection) -> admin_pb2.SlowRequestsResponse:
            reports = await ask_routers(inspection, Question())
            return merged(reports, LIMIT_MAX, lambda _table: True, shows_callers=False)

        found, _ = reach(self._flags, through_admin, directly, self._flags.timeout)
        text = as_json(allowed_fields(found, self._wording), indent=2)
        self.archive.add("slow-requests.json", [text, "\n"])
        silent = [each for each in found.routers if each.problem]
        self.archive.missing += [(f"slow requests of {each.name}", each.problem) for each in silent]
        if not found.routers and not self._is_stretch_cluster:
            self.archive.missing.append(("slow requests", "no router was found"))
        if found.hidden:
            why = "the caller lacks dynamodb:DescribeTable on their tables"
            self.archive.missing.append((counted(found.hidden, "slow request"), why))
        if found.next_until_s:
            self.archive.shortened.append(f"slow-requests.json has only the newest {LIMIT_MAX}")

    def _add_findings(self) -> None:
        diagnosis = examine(self._flags)
        text = as_json(allowed_findings(diagnosis, self._table_names, self._wording), indent=2)
        self.archive.add("findings.json", [text, "\n"])
        if self.summary:  # findings alone would say only that nothing answers
            checks = [each.check for each in diagnosis.results if each.state == "found"]
            self.summary.append(f"Checks with findings: {', '.join(checks) or 'none'}.")
            if unmade := [each.check for each in diagnosis.results if each.state == "unchecked"]:
                self.summary.append(f"Checks that could not be made: {', '.join(unmade)}.")


class _Parts:
    """The answers of processes, still packed, within `PARTS_BYTES_MAX`."""

    def __init__(self) -> None:
        self.kept: list[admin_pb2.BundlePart] = []
        self._size_bytes = 0

    def add(self, answer: admin_pb2.BundlePart) -> None:
        self._size_bytes += len(answer.part)
        if answer.part and self._size_bytes > PARTS_BYTES_MAX:
            error = f"the bundle has reached {PARTS_BYTES_MAX >> 20} MB"
            answer = admin_pb2.BundlePart(role=answer.role, name=answer.name, error=error)
        self.kept.append(answer)


async def _parts_directly(inspection: Inspection) -> _Parts:
    parts = _Parts()
    async for each in gather_parts(inspection):
        parts.add(each)
    return parts
