"""What `quorate doctor` makes of the facts of a cluster, and of this machine."""

import argparse
import json
from dataclasses import replace as changed

import pytest
from msgspec import json as wire
from msgspec.structs import replace

from admin.control.diagnosis import service
from admin.control.diagnosis.catalog_facts import CatalogFacts, TableFacts
from admin.control.diagnosis.examination import Examination, Report, peers_to_time
from admin.control.monitoring.limits import Usage
from catalog.cluster_version import NEWEST, OLDEST
from catalog.strong_tables.troubles import UNREACHABLE
from cli.diagnosing import parser
from cli.diagnosing.doctor.checklist import judge_cluster, judge_machine
from cli.diagnosing.doctor.showing import as_json, as_text
from cli.diagnosing.doctor.verdicts import CHECKS, Thresholds
from cli.up.cluster_file import ClusterFileError
from proto import admin_pb2
from runtime.inspection import asking
from runtime.inspection.asking import NOT_INSPECTED, SILENT, ClockReading, Process
from runtime.inspection.checkup.measurements import (
    Certificate,
    Disk,
    Measurements,
    RoundTrip,
    StoreTrial,
)
from tests.cluster.harness import ROOT

DAY_S, YEAR_S = 86_400, 365 * 86_400
DISK = Disk("ext4", 100, 50, (0.001,) * 50)
ENDPOINT = Certificate("endpoint", "own", 100 * DAY_S, YEAR_S)
AUTHORITY = Certificate("cluster", "authority", 100 * DAY_S, YEAR_S)
FULL = admin_pb2.Health(
    problems=[{"is_fault": True, "cause": "the disks are full", "next_step": "Enlarge them."}]
)
TABLE = TableFacts("orders", True, True, 60.0)
WRITERS = (0, 1, 2, 5, 6)


def sound():
    """The nodes n0 to n2, the routers r3 and r4, and the admins a5 and a6."""
    reports = []
    for number, role in enumerate(["storagenode"] * 3 + ["router"] * 2 + ["admin"] * 2):
        is_node, name = number < 3, f"{role[0].replace('s', 'n')}{number}"
        measurements = Measurements(
            machine=name,
            open_files=100,
            open_files_max=8192,
            disk=DISK if is_node else None,
            round_trips=(RoundTrip(f"at{(number + 1) % 3}", 0.001),) if is_node else (),
            certificates=(ENDPOINT,) if role == "router" else (),
            store=StoreTrial(numbers=(number,) if number in WRITERS else ()),
            auth_mode="" if is_node else "enforce",
        )
        reports.append(
            Report(
                process=Process(role, name, f"az{number}", f"at{number}" * is_node, host=name),
                clock=ClockReading(7.0, 0.001),  # the asker's own clock does not matter
                measurements=measurements,
                listing=StoreTrial(numbers=WRITERS),
                deletion=StoreTrial() if number in WRITERS else None,
            )
        )
    facts = CatalogFacts(
        cluster_version=NEWEST,
        newest_version=NEWEST,
        is_healthy=True,
        health=admin_pb2.Health(summary="all is served").SerializeToString(),
        is_encrypted=True,
        is_encryption_complete=True,
        tables=(TABLE,),
        cluster_backups=1,
        verified_backup_age_s=DAY_S,
        usages=(Usage("backups", 15_999, 20_000),),
    )
    return Examination(cluster_id="c", reports=reports, catalog=facts)


def measures(number, **fields):
    def change(cluster):
        report = cluster.reports[number]
        report.measurements = replace(report.measurements, **fields)

    return change


def reports(number, **fields):
    def change(cluster):
        cluster.reports[number] = replace(cluster.reports[number], **fields)

    return change


def catalog(**fields):
    return lambda cluster: setattr(cluster, "catalog", replace(cluster.catalog, **fields))


def judged(*changes, skipped=()):
    cluster = sound()
    for change in changes:
        change(cluster)
    return judge_cluster(wire.decode(wire.encode(cluster), type=Examination), Thresholds(), skipped)


def states(diagnosis):
    return {each.check: each.state for each in diagnosis.results if each.state != "passed"}


@pytest.mark.parametrize(
    "change",
    [
        measures(0),
        catalog(tables=(TableFacts("quorate-items-state", False, False, 0, ""),)),
        catalog(tables=(TableFacts("quorate-copy-state", False, False, 0, ""),)),
        measures(0, disk=replace(DISK, syncs_s=(0.001,) * 46 + (0.5,) * 4)),
        measures(0, round_trips=(RoundTrip("at1", 0.16),), round_trip_ms=150),
        measures(3, certificates=(Certificate("endpoint", "own", DAY_S / 2, DAY_S),)),
        measures(3, open_files_max=None),
        reports(3, clock=ClockReading(7.4, 0.001)),
    ],
)
def test_what_is_within_the_limits_passes(change):
    assert (states(judged(change)), judged(change).exit_code) == ({}, 0)


FAULTS = [
    (measures(0, disk=replace(DISK, syncs_s=(0.001,) * 45 + (0.02,) * 5)), "sync", "n0", "20 ms"),
    (measures(0, disk=replace(DISK, syncs_s=(), error="No space")), "sync", "n0", "cannot be written"),
    (measures(0, skips_syncs=True), "sync", "n0", "--no-fsync"),
    (measures(1, disk=replace(DISK, file_system="overlay")), "file-system", "n1", "its container"),
    (measures(1, disk=replace(DISK, free_bytes=19)), "free-space", "n1", "19 %"),
    (measures(3, open_files_max=1024), "open-files", "r3", "1024"),
    (measures(3, open_files=7000), "open-files", "r3", "7000 of"),
    (reports(0, clock=ClockReading(4.0, 0.001)), "clocks", "n0", "3 s behind"),
    (measures(0, round_trips=(RoundTrip("at1", 0.03),)), "round-trips", "n0", "n1 takes 30 ms"),
    (measures(0, round_trips=(RoundTrip("at2", None),)), "round-trips", "n0", "no answer from n2"),
    (measures(3, certificates=(replace(ENDPOINT, remaining_s=-1),)), "certificates", "r3", "has expired"),
    (measures(5, certificates=(replace(AUTHORITY, remaining_s=20 * DAY_S),)), "certificates", "a5", "CA"),
    (measures(5, unusable_certificates=("cluster",)), "certificates", "a5", "cannot be used"),
    (measures(2, is_insecure=True), "access", "n2", "--insecure"),
    (measures(2, plain_uses=("cluster",)), "access", "n2", "without a certificate"),
    (measures(4, auth_mode="report"), "access", "r4", "report"),
    (measures(5, runs_code_itself=True), "access", "a5", "zip files"),
    (measures(4, certificates=()), "https", "r4", "without TLS"),
    (measures(4, plain_uses=("endpoint",)), "https", "r4", "without TLS"),
    (measures(4, store=None), "store", "r4", "no backup store"),
    (measures(1, store=StoreTrial("denied")), "store", "n1", "cannot write"),
    (reports(1, deletion=StoreTrial("denied")), "store", "n1", "cannot delete"),
    (reports(3, listing=StoreTrial()), "store", "r3", "not the one"),
    (measures(1, machine="n0"), "machines", "", "n0, n1 share a machine"),
    (reports(1, process=Process("storagenode", "n1", "az0", "at1")), "zones", "", "2 zones"),
    (lambda cluster: cluster.reports.pop(), "redundancy", "", "only one admin"),
    (catalog(health=FULL.SerializeToString()), "health", "", "the disks are full"),
    (catalog(is_healthy=False), "partitions", "", "lacks a replica"),
    (catalog(is_encrypted=False), "encryption", "", "not encrypted"),
    (catalog(is_encryption_complete=False), "encryption", "", "plain text"),
    (catalog(verified_backup_age_s=3 * DAY_S), "backups", "", "3 days old"),
    (catalog(slow_verification=(5, 6)), "backups", "", "need 6 bytes a second, and get 5"),
    (catalog(verified_backup_age_s=None), "backups", "", "no cluster backup is verified"),
    (catalog(failed_verifications=("the backup b",)), "backups", "", "failed"),
    (catalog(tables=(replace(TABLE, has_recovery=False),)), "recovery", "", "is off"),
    (catalog(tables=(replace(TABLE, trouble="full"),)), "recovery", "", "no progress"),
    (catalog(tables=(replace(TABLE, unverified_s=3 * DAY_S),)), "recovery", "", "not verified"),
    (catalog(cluster_version=OLDEST, version_waits_for=("a",)), "version", "", "can still be undone"),
    (catalog(cluster_version=OLDEST, newest_version=OLDEST), "version", "", "can still be undone"),
    (catalog(cluster_version=OLDEST), "version", "", "is rising now"),
    (catalog(tables=(replace(TABLE, is_protected=False),)), "deletion-protection", "", "1 table"),
    (catalog(stretch_troubles=(UNREACHABLE,)), "strong-tables", "", "does not answer"),
    (catalog(usages=(Usage("backups", 16_000, 20_000),)), "limits", "", "16000 are used"),
]  # fmt: skip


def test_each_fault_is_one_finding_with_advice():
    for change, check, process, words in FAULTS:
        diagnosis = judged(change)
        assert (states(diagnosis), diagnosis.exit_code) == ({check: "found"}, 1), words
        (finding,) = [finding for each in diagnosis.results for finding in each.findings]
        assert (finding.process, words in finding.text) == (process, True), finding
        assert finding.advice.endswith(".")
        assert judged(change, skipped=[check]).exit_code == 0


def test_a_process_that_takes_no_questions_passes_nothing():
    diagnosis = judged(reports(0, error=NOT_INSPECTED, clock=None, measurements=None, listing=None))
    of_others = {"partitions", "zones", "redundancy", "https", "encryption", "backups", "recovery"}
    of_nodes = (
        set(CHECKS)
        - of_others
        - {"deletion-protection", "strong-tables", "limits", "version", "health"}
    )
    assert states(diagnosis) == dict.fromkeys(of_nodes, "unchecked")
    assert diagnosis.exit_code == 3


def test_nothing_passes_without_facts():
    assert set(states(judge_cluster(Examination(reports=[]), Thresholds()))) == set(CHECKS)
    silent = Report(
        process=Process("storagenode", "at0", address="at0", error=SILENT), error=SILENT
    )
    diagnosis = judge_cluster(Examination(reports=[silent]), Thresholds())
    assert states(diagnosis) == dict.fromkeys(CHECKS, "unchecked") | {"processes": "found"}
    assert judged(skipped=CHECKS).exit_code == 3


def test_a_disk_that_hangs_is_a_finding_and_hides_the_rest():
    assert states(judged(measures(0, disk=Disk(is_stuck=True)))) == {
        "sync": "found",
        "file-system": "unchecked",
        "free-space": "unchecked",
    }


@pytest.mark.parametrize("ahead_s", [0.0, 0.9])
def test_a_clock_that_was_read_slowly_neither_passes_nor_fails(ahead_s):
    assert states(judged(reports(0, clock=ClockReading(7 + ahead_s, 1.2)))) == {
        "clocks": "unchecked"
    }


def test_foreign_text_is_only_in_details_and_cannot_steer_a_terminal():
    marked = "MARK\x1b[2J"
    table = TableFacts(marked, False, False, 3 * DAY_S, marked)
    diagnosis = judged(
        measures(0, store=StoreTrial(marked)),
        catalog(tables=(table,) * 12, key_troubles=(marked,), failed_verifications=(marked,)),
    )
    assert "\x1b" not in (text := as_text(diagnosis))
    assert "MARK\\u001b[2J and 2 more" in text
    shown = as_json(diagnosis)
    for check in shown["checks"]:
        for finding in check["findings"]:
            assert "MARK" in finding.pop("detail")
    assert "MARK" not in json.dumps(shown)


def test_processes_with_the_same_finding_share_a_line():
    text = as_text(judged(*(measures(number, is_insecure=True) for number in (0, 3))))
    assert "n0, r3: it runs with --insecure\n" in text
    assert text.endswith("22 checks passed, 1 found something, 0 could not be made, 0 skipped\n")


def test_a_node_times_a_few_peers_and_one_of_each_zone():
    nodes = [Process("storagenode", f"n{n}", f"az{n // 10}") for n in range(30)]
    for node in nodes:
        peers = peers_to_time(node, nodes)
        assert (len(peers), node in peers) == (4, False)
        assert len({each.az for each in (node, *peers)}) == 3
    assert peers_to_time(Process("router", "r"), nodes) == []


@pytest.mark.parametrize(("is_synchronised", "code"), [(True, 0), (False, 1), (None, 3)])
def test_the_clock_of_a_machine(is_synchronised, code):
    node = sound().reports[0]
    node = replace(node, process=changed(node.process, name=""))
    diagnosis = judge_machine(Examination(reports=[node]), is_synchronised, "/data", Thresholds())
    assert diagnosis.exit_code == code


def doctor(*arguments):
    commands = argparse.ArgumentParser()
    parser.add_doctor(commands.add_subparsers())
    flags = commands.parse_args(["doctor", *map(str, arguments)])
    return flags.run(flags)


def test_this_machine_is_measured_and_nothing_is_left_on_it(tmp_path, capsys):
    def found(*flags):
        lenient = ("--sync-max-ms=1e8", "--free-min-percent=0", "--skip=clocks", "--timeout=100")
        code = doctor("--machine", tmp_path, "--json", "--open-files-min=1", *lenient, *flags)
        checks = json.loads(capsys.readouterr().out)["checks"]
        return code, {each["check"]: each for each in checks if each["state"] != "passed"}

    code, checks = found("--file-systems=none", f"--backup-store={tmp_path / 'unmounted'}")
    assert (code, checks.keys()) == (1, {"file-system", "clocks", "store"})
    here = checks["file-system"]["findings"][0]["text"].split(" on ")[1].split(",")[0]
    code, checks = found(f"--file-systems={here}", f"--backup-store={tmp_path}")
    assert (code, checks.keys()) == (0, {"clocks"})
    assert [path for path in tmp_path.rglob("*") if path.is_file()] == []


@pytest.mark.parametrize("flag", ["--skip=disk", "--sync-max-ms=nan", "--timeout=0"])
def test_bad_flags_are_named(flag, capsys):
    with pytest.raises(SystemExit, match="2"):
        doctor(flag)
    assert f"argument {flag.partition('=')[0]}: " in capsys.readouterr().err


def test_a_directory_that_is_not_there_is_not_checked_in_its_parent(tmp_path):
    with pytest.raises(ClusterFileError, match="create or mount it first"):
        doctor("--machine", tmp_path / "volume")


def test_the_parser_and_the_manual_agree_with_the_code():
    assert (parser.TIMEOUT_S, parser.TIMEOUT_S_MAX) == (asking.TIMEOUT_S, service.TIMEOUT_S_MAX)
    page = (ROOT / "docs/run/commands.md").read_text()
    section = page.partition("\n## quorate doctor\n")[2].partition("\n## ")[0]
    rows = {line.split()[1].strip("`"): line for line in section.splitlines() if line[:3] == "| `"}
    assert rows["--skip"].endswith(f": {', '.join(CHECKS)} |")
    for name, default in as_flags(Thresholds()).items():
        assert rows[name].endswith(f"(default: {default}) |")


def as_flags(limits):
    values = {name: getattr(limits, name) for name in limits.__slots__}
    return {
        "--" + name.replace("_", "-"): ",".join(v) if isinstance(v, tuple) else f"{v:g}"
        for name, v in values.items()
    }
