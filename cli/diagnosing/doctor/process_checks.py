"""The checks of what each process has measured about itself. Pure."""

from collections.abc import Iterable, Iterator
from typing import Final

from admin.control.diagnosis.examination import Examination, Report
from cli.diagnosing.doctor.verdicts import (
    Finding,
    Passed,
    Thresholds,
    Unchecked,
    Verdict,
)
from datamodel.formatting import duration, size
from runtime.inspection.checkup.measurements import Disk, Measurements
from runtime.process.tls.roles import WARNING_DAYS, WARNING_SHARE
from runtime.settings.setting import ADMIN, PROCESSES, ROUTER, STORAGE

OPEN_FILES_SHARE_MAX: Final = 0.8
"""The share of its limit that a process may have open, so that clients who all reconnect still fit."""
_DAY_S: Final = 86_400
_ROLE_NAMES: Final = {STORAGE: "storage node", ROUTER: "router", ADMIN: "admin"}
_FILE_SYSTEM_FAULTS: Final = {
    **dict.fromkeys(("tmpfs", "ramfs"), "which is lost when the machine stops"),
    "overlay": "which is lost with its container",
    **dict.fromkeys(("nfs", "nfs4", "cifs", "smb3", "9p"), "which is not a local disk"),
    "zfs": "which reserves no space for the log",
}


def measured(
    examination: Examination, roles: Iterable[str] = PROCESSES
) -> tuple[list[tuple[Report, Measurements]], list[Unchecked]]:
    """Return the processes of some roles that have measured, and a verdict on each that has not.

    If there is no process of these roles at all, that is a verdict too, since nothing was checked.
    """
    reports = [each for each in examination.reports if each.process.role in roles]
    found = [(each, each.measurements) for each in reports if each.measurements is not None]
    missing = [Unchecked(r.process.name, r.error) for r in reports if r.measurements is None]
    if not reports:
        missing.append(Unchecked("", f"no {' or '.join(_ROLE_NAMES[r] for r in roles)} was found"))
    return found, missing


def _disks(examination: Examination) -> tuple[list[tuple[str, Disk]], list[Unchecked]]:
    found, missing = measured(examination, [STORAGE])
    return [(report.process.name, each.disk or Disk()) for report, each in found], missing


def check_sync(examination: Examination, limits: Thresholds) -> Iterator[Verdict]:
    """Every write waits for the syncs of two storage nodes."""
    disks, missing = _disks(examination)
    yield from missing
    slowest_s = 0.0
    for name, disk in disks:
        if disk.is_stuck:
            advice = (
                "Read the kernel's log for errors of the disk. If it fails, replace it, and keep the old one until "
                "`quorate wait` has returned."
            )
            yield Finding(name, "its disk does not finish a sync", advice)
        elif disk.error:
            advice = "Let the node's user write to the data directory, and free space on its disk."
            yield Finding(name, "a file cannot be written and synced", advice, disk.error)
        elif not disk.syncs_s:
            yield Unchecked(name, "no sync was timed")
        else:
            taken_s = sorted(disk.syncs_s)[len(disk.syncs_s) * 9 // 10]
            slowest_s = max(slowest_s, taken_s)
            if taken_s * 1000 > limits.sync_max_ms:
                yield Finding(
                    name,
                    f"one in ten syncs takes {duration(taken_s)} or more",
                    f"Use a local SSD that syncs within {limits.sync_max_ms:g} ms, and move other programs off it.",
                )
    for report, each in measured(examination, [STORAGE])[0]:
        if each.skips_syncs:
            text = "it runs with --no-fsync, so a power cut loses acknowledged writes"
            yield Finding(report.process.name, text, "Restart it without that flag.")
    yield Passed(f"nine in ten syncs take at most {duration(slowest_s)}")


def check_file_system(examination: Examination, limits: Thresholds) -> Iterator[Verdict]:
    """A data directory needs a local file system that keeps what was synced."""
    disks, missing = _disks(examination)
    yield from missing
    for name, disk in disks:
        kind = disk.file_system
        if not kind:
            reason = "its disk does not answer" if disk.is_stuck else "only Linux tells the type"
            yield Unchecked(name, reason)
        elif kind not in limits.file_systems:
            fault = _FILE_SYSTEM_FAULTS.get(kind, "for which Quorate is not made")
            advice = "Put the data directory on a local disk or a volume with ext4 or XFS."
            yield Finding(name, f"its data directory is on {kind}, {fault}", advice)
    yield Passed(", ".join(sorted({disk.file_system for _, disk in disks})))


def check_free_space(examination: Examination, limits: Thresholds) -> Iterator[Verdict]:
    """A partition whose disks are full refuses writes."""
    disks, missing = _disks(examination)
    yield from missing
    least = 100
    for name, disk in disks:
        if not disk.size_bytes:
            yield Unchecked(name, "its disk does not tell its size")
            continue
        percent = 100 * disk.free_bytes // disk.size_bytes
        least = min(least, percent)
        if percent < limits.free_min_percent:
            yield Finding(
                name,
                f"{percent} % of its disk is free, which is {size(disk.free_bytes)}",
                "Enlarge the disk, add storage nodes, or delete data.",
            )
    yield Passed(f"at least {least} % is free")


def check_open_files(examination: Examination, limits: Thresholds) -> Iterator[Verdict]:
    """A process at its limit accepts no connection, and a storage node cannot open its tables."""
    found, missing = measured(examination)
    yield from missing
    advice = "Raise the hard limit: LimitNOFILE= with systemd, --ulimit nofile= with Docker, or else `ulimit -Hn`."
    for report, each in found:
        name, limit = report.process.name, each.open_files_max
        if limit is None:
            continue
        if limit < limits.open_files_min:
            yield Finding(
                name, f"it may open {limit} files, fewer than {limits.open_files_min}", advice
            )
        elif (each.open_files or 0) > OPEN_FILES_SHARE_MAX * limit:
            yield Finding(
                name,
                f"it has {each.open_files} of at most {limit} files open",
                "Look for clients that leak connections, add routers, or raise its soft limit.",
            )
    lowest = min((each.open_files_max for _, each in found if each.open_files_max), default=None)
    yield Passed(f"the lowest limit is {lowest}" if lowest else "there is no limit")


def check_access(examination: Examination, _: Thresholds) -> Iterator[Verdict]:
    """Callers must sign, and processes must prove their role."""
    found, missing = measured(examination)
    yield from missing
    for report, each in found:
        name = report.process.name
        if each.is_insecure:
            advice = "Give it certificates and a master key, and restart it without that flag."
            yield Finding(name, "it runs with --insecure", advice)
        if each.auth_mode not in ("", "enforce"):
            yield Finding(
                name,
                f"it serves callers without a valid signature: its mode is {each.auth_mode}",
                "Give every application a key, remove any --auth flag, and run `quorate auth mode enforce`.",
            )
        if "cluster" in each.plain_uses:
            advice = "Restart it with --cluster-tls-mode require, once all processes use TLS."
            yield Finding(name, "it accepts other processes without a certificate", advice)
        if each.runs_code_itself:
            text = "it runs the zip files of functions itself, so they can read the cluster's keys"
            yield Finding(name, text, "Give it a --function-runner.")
    yield Passed("callers must sign, and no process has --insecure")


def check_https(examination: Examination, _: Thresholds) -> Iterator[Verdict]:
    """Items travel in plain text unless routers demand TLS."""
    if examination.catalog is not None and examination.catalog.is_stretch_cluster:
        yield Passed("the stretch cluster has no routers: check those of the regions")
        return
    found, missing = measured(examination, [ROUTER])
    yield from missing
    for report, each in found:
        if "endpoint" in each.plain_uses or all(c.use != "endpoint" for c in each.certificates):
            yield Finding(
                report.process.name,
                "it serves clients without TLS",
                "Give it --tls, and --tls-mode require. If a load balancer ends TLS, use --skip https.",
            )
    yield Passed("routers demand TLS")


def check_certificates(examination: Examination, _: Thresholds) -> Iterator[Verdict]:
    """A certificate is due when a process warns of it, so one that is renewed by itself is no finding."""
    found, missing = measured(examination)
    yield from missing
    for report, each in found:
        name = report.process.name
        for certificate in each.certificates:
            left_s = certificate.remaining_s
            if left_s >= min(WARNING_DAYS * _DAY_S, WARNING_SHARE * certificate.lifetime_s):
                continue
            when = f"expires in {duration(left_s)}" if left_s > 0 else "has expired"
            if certificate.which == "own":
                advice = "Run `quorate certs renew`, and copy the files to it. It needs no restart."
                yield Finding(name, f"its {certificate.use} certificate {when}", advice)
            else:
                advice = "Replace the CA, with `quorate certs add-ca`, `renew` and `drop-ca`."
                yield Finding(name, f"the CA of its {certificate.use} certificate {when}", advice)
        for use in each.unusable_certificates:
            text = f"the new files of its {use} certificate cannot be used, so it would not start again"
            yield Finding(name, text, "Correct what its log says about them.")
    ends_s = [certificate.remaining_s for _, each in found for certificate in each.certificates]
    yield Passed(f"the first expires in {duration(min(ends_s))}" if ends_s else "none is in use")
