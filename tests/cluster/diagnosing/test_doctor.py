"""`quorate doctor` on real processes: a sound cluster, eight planted faults, and a cluster without a majority."""

import json
import os
import re
import resource
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from cli.main import main as command
from runtime.inspection.checkup.disks import MOUNTS, file_system_of
from runtime.process.key_files import KeyPair
from tests import NO_AWS_ACCOUNT
from tests.chaos.disks import small_disk, why_not_mount
from tests.cluster.diagnosing.planting import (
    age_certificate,
    bad_machine,
    flag_of,
    long_cable,
    started_like,
)
from tests.cluster.harness import ROOT, data_directory, running_cluster
from tests.cluster.switching_on import STRANGER, TABLE, Operator, policy
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

FIRST, SECOND, THIRD = NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
OF_THE_CATALOG = {
    "health",
    "version",
    "encryption",
    "backups",
    "recovery",
    "deletion-protection",
    "strong-tables",
    "limits",
}
SYNC_DELAY_MS, CABLE_DELAY_S, CLOCK_AHEAD_S = 60, 0.04, 120


@pytest.fixture
def secured(tmp_path, monkeypatch):
    """The flags of a cluster with TLS and signatures everywhere."""
    certs = tmp_path / "certs"
    assert command(["certs", "create", str(certs)]) == 0
    monkeypatch.setenv("AWS_CA_BUNDLE", str(certs / "ca.crt"))
    return "--no-restart", "--auth=enforce", f"--tls={certs}", f"--cluster-tls={certs}"


@pytest.fixture
def lenient(tmp_path):
    """Flags that excuse the machine of the test: it is a single one, and may be crowded, full, or a container."""
    here = file_system_of(tmp_path.resolve(), MOUNTS.read_text())
    return (
        *("--skip=machines", f"--file-systems={here}", "--free-min-percent=0", "--open-files-min=1024"),
        *("--sync-max-ms=20000", "--round-trip-slack-ms=20000", "--clock-offset-max-ms=20000", "--timeout=60"),
    )  # fmt: skip


class Said:
    """What one run of `quorate doctor --json` says."""

    def __init__(self, cluster, *flags):
        clean = {name: text for name, text in os.environ.items() if not name.startswith("AWS_")}
        done = subprocess.run(
            [sys.executable, "-m", "admin", "doctor", "--json", f"--data-dir={cluster.data_dir}", *flags],
            cwd=ROOT, env=clean | NO_AWS_ACCOUNT, capture_output=True, text=True, timeout=250, check=False,
        )  # fmt: skip
        assert done.stdout, done.stderr
        print(done.stdout, done.stderr)
        whole = json.loads(done.stdout)
        self.code, self.note, self.subject = done.returncode, whole["note"], whole["subject"]
        self.checks = {each["check"]: each for each in whole["checks"]}
        self.findings = {
            (name, finding["process"]): f"{finding['text']} {finding['detail']}".strip()
            for name, check in self.checks.items()
            for finding in check["findings"]
        }

    def in_state(self, state):
        return {name for name, check in self.checks.items() if check["state"] == state}

    def unchecked(self, check):
        return {each["process"] for each in self.checks[check]["unchecked"]}


def said_when(condition, what, cluster, *flags):
    """Run the command until it says something. A process that has just started, or is starved, may be missed."""
    return wait_until(lambda: condition(said := Said(cluster, *flags)) and said, 120, what)


def number_in(text):
    return int(re.search(r"(\d+) (m?s|minutes)\b", text)[1]) * (1 if " ms" in text else 1000)


@pytest.mark.needs("cc", "mount")
def test_nothing_is_found_on_a_sound_cluster_and_then_each_of_eight_faults(
    tmp_path, secured, lenient
):
    assert not why_not_mount()
    flags = (*secured, "--routers=2", "--backup-verify-interval=0")
    with ExitStack() as stack:
        cluster = stack.enter_context(running_cluster(tmp_path / "data", *flags))
        operator, anywhere = Operator(cluster), "127.0.0.1:0"
        second_admin = (
            "--name=admin-1",
            f"--grpc-listen={anywhere}",
            f"--metrics-listen={anywhere}",
        )
        stack.enter_context(started_like(cluster, "admin-0", *second_admin))
        operator.create_table(operator.root, DeletionProtectionEnabled=True)
        operator.client("dynamodb", operator.root).update_continuous_backups(
            TableName=TABLE, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        operator.run("backup", "daily")
        operator.run("backups", "verify", "daily")

        sound = said_when(lambda said: said.code == 0, "no finding", cluster, *lenient)
        assert sound.subject.endswith(": 3 storage nodes, 2 routers, 2 admins")
        assert sound.in_state("passed") == sound.checks.keys() - {"machines"}
        store = cluster.data_dir / "backups"
        assert not list(store.glob("doctor*"))

        library = bad_machine(tmp_path)
        for name in (*NODES, "router-1"):
            cluster.kill(name)
        # 1. A slow disk.
        stack.enter_context(
            started_like(cluster, FIRST, **library, SYNC_DELAY_MS=str(SYNC_DELAY_MS))
        )
        # 2. A data directory in memory. 3. A folder of its own in place of the shared store.
        stack.enter_context(small_disk(tmp_path / "memory", 4096))
        moved = shutil.move(data_directory(cluster, SECOND), tmp_path / "memory")
        misplaced = (f"--data-dir={moved}", f"--backup-store={tmp_path / 'unshared'}")
        stack.enter_context(started_like(cluster, SECOND, *misplaced))
        # 4. A node that is far away.
        known, hidden = flag_of(cluster, THIRD, "--link-listen"), f"127.0.0.1:{free_ports(1)[0]}"
        stack.enter_context(long_cable(known, hidden, CABLE_DELAY_S))
        stack.enter_context(
            started_like(cluster, THIRD, f"--link-listen={hidden}", f"--advertise={known}")
        )
        # 5. A wrong clock. 6. A certificate that is about to expire.
        age_certificate(tmp_path / "old", days_left=5)
        late = {**library, "CLOCK_AHEAD_S": str(CLOCK_AHEAD_S)}
        stack.enter_context(started_like(cluster, "router-1", f"--tls={tmp_path / 'old'}", **late))
        # 7. A low limit on open files.
        resource.prlimit(cluster.pid("router-0"), resource.RLIMIT_NOFILE, (512, 512))
        # 8. A verified backup that is too old. It cannot be aged, so the limit is a second.
        # A crowded machine only lengthens times, so limits below the planted ones find those for certain.
        strict = (
            *("--backup-age-max-hours=0.0003", "--file-systems=ext4,xfs"),
            *(f"--sync-max-ms={SYNC_DELAY_MS - 5}", f"--round-trip-slack-ms={2000 * CABLE_DELAY_S - 5}"),
        )  # fmt: skip
        planted = {
            ("sync", FIRST): "one in ten syncs takes",
            ("file-system", SECOND): "its data directory is on tmpfs",
            ("store", SECOND): "its backup store is not the cluster's",
            ("round-trips", FIRST): "a round trip to",
            ("clocks", "router-1"): "ahead of the others",
            ("certificates", "router-1"): "its endpoint certificate expires in 4 days",
            ("open-files", "router-0"): "it may open 512 files, fewer than 1024",
            ("backups", ""): "the last verified cluster backup is",
        }

        def has_all(said):
            return all(text in said.findings.get(key, "") for key, text in planted.items())

        faulty = said_when(has_all, "eight findings", cluster, *lenient, *strict)
        assert faulty.code == 1
        assert number_in(faulty.findings["sync", FIRST]) >= SYNC_DELAY_MS
        assert number_in(faulty.findings["round-trips", FIRST]) >= 2000 * CABLE_DELAY_S
        # The checks that do not depend on this machine blame nobody else.
        exact = {"store", "clocks", "certificates", "open-files", "access", "https", "zones"}
        assert {key for key in faulty.findings if key[0] in exact} <= planted.keys()
        assert not [*store.glob("doctor*"), *(tmp_path / "unshared").glob("doctor*")]
    assert "Traceback" not in cluster.log_path.read_text(errors="replace")


def test_permission_audit_trail_and_a_locked_key_and_then_no_majority(tmp_path, secured, lenient):
    trail = tmp_path / "trail"
    flags = (*secured, f"--audit=file:{trail}", "--key-check-interval=1")
    with running_cluster(tmp_path / "data", *flags) as cluster:
        operator = Operator(cluster)
        iam, kms = (operator.client(service, operator.root) for service in ("iam", "kms"))
        keys = {}
        for user, action in (("oncall", "quorate:Diagnose"), ("app", "quorate:ClusterStatus")):
            iam.create_user(UserName=user)
            iam.put_user_policy(UserName=user, PolicyName="own", PolicyDocument=policy(action))
            made = iam.create_access_key(UserName=user)["AccessKey"]
            keys[user] = KeyPair(made["AccessKeyId"], made["SecretAccessKey"])
        (tmp_path / "oncall").write_text(keys["oncall"].as_file())
        oncall = (*lenient, f"--credentials={tmp_path / 'oncall'}")

        # The command could read the admin's certificate here, but does not use it after a refusal.
        assert "quorate:Diagnose" in (refused := operator.run("doctor", key=keys["app"], code=1))
        assert "sync" not in refused + operator.run("doctor", key=STRANGER, code=1)

        key_id = kms.create_key()["KeyMetadata"]["KeyId"]
        locked = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key_id}
        operator.create_table(operator.root, SSESpecification=locked)
        kms.disable_key(KeyId=key_id)
        said = said_when(
            lambda said: "a key cannot be used" in said.findings.get(("encryption", ""), ""),
            *("a locked key", cluster, *oncall),
        )
        assert said.findings["recovery", ""] == f"point-in-time recovery is off for 1 table {TABLE}"
        assert said.findings["backups", ""] == "there is no cluster backup"

        def audited():
            lines = operator.run("audit", "--json", str(trail)).splitlines()
            events = [json.loads(line) for line in lines if '"Diagnose"' in line]
            seen = {(e["userIdentity"].get("userName"), "errorCode" in e) for e in events}
            return seen >= {("oncall", False), ("app", True)}

        wait_until(audited, 60, "both calls in the audit trail", 0.5)

        # One node is gone, and another hangs. The admin still knows its callers.
        cluster.kill(SECOND)
        cluster.pause(THIRD)

        def tells_of_the_rest(said):
            return (
                {key[1] for key in said.findings if key[0] == "processes"} == {SECOND, THIRD}
                and said.in_state("unchecked") >= OF_THE_CATALOG  # a leader's lease lasts a moment
                and said.subject.endswith(": 3 storage nodes, 1 router, 1 admin")
                and said.unchecked("sync") == said.unchecked("certificates") == {SECOND, THIRD}
                and not said.checks["sync"]["findings"]  # a crowded disk may miss a short timeout
            )

        said = said_when(tells_of_the_rest, "two silent nodes", cluster, *oncall, "--timeout=2")
        assert (said.code, said.note) == (1, "")
        assert "the catalog does not answer" in said.findings["partitions", ""]
        assert said.in_state("unchecked") >= {"sync", "certificates"}

        # An admin that starts now can check nobody, so the command takes its place.
        cluster.kill(THIRD)
        cluster.kill("admin-0")
        cluster.restart("admin-0")
        said = said_when(tells_of_the_rest, "an answer without an admin", cluster, *lenient)
        assert said.note.endswith("so the processes were asked directly")
        assert said.in_state("unchecked") >= {"partitions", "sync", "certificates"}
        assert "the quorate command on" in cluster.log_path.read_text()

        # That needs an admin's certificate.
        direct = ("--admin", f"127.0.0.1:{free_ports(1)[0]}", "--", "--catalog")
        direct += (
            flag_of(cluster, FIRST, "--link-listen"),
            f"--cluster-tls={tmp_path}/certs/operator",
        )
        assert "is for another role" in operator.run("doctor", *direct, code=1)
