"""Starts that are refused because a protection would be missing, and the certificates of `quorate up`."""

import json
import re
import shutil
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from cli import main as cli
from cli.certificates.directory import CertificateDirectory
from cli.up import supervisor
from cli.up.certificates import cluster_certificates, with_own_certificates
from cli.up.local_cluster import UpOptions
from runtime.process.all_settings import SETTINGS
from runtime.process.tls.cluster import ClusterTls
from runtime.settings.protections import check_spelling

ROOT = Path(__file__).resolve().parents[4]
KEY = "k" * 44


@pytest.fixture
def up(tmp_path, monkeypatch, capsys):
    """Returns why `quorate up` refuses some flags; empty if it would start."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(supervisor, "run_cluster", lambda options: 0)

    def run(flags):
        try:
            code = cli.main(["up", *flags.split()])
        except SystemExit as ended:
            return f"{ended.code} {capsys.readouterr().err}"
        return capsys.readouterr().err if code else ""

    return run


def write(path, text=KEY):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


@pytest.mark.parametrize(
    ("flags", "refusal"),
    [
        ("", ""),
        ("--backup-store .quorate/other", ""),
        ("--backup-store none", ""),
        ("--backup-store store", "new-master-key FILE` write a FILE outside"),
        ("--backup-store store --encryption off", "--master-key-file"),
        ("--backup-store store --regions us-east-1,eu-west-1", "--master-key-file"),
        ("--backup-store s3://backups/here", "--master-key-file"),
        ("--backup-store store --master-key-file .quorate/key", "move .quorate/key to a FILE"),
        ("--backup-store store --master-key-file store/key", "is in the backup store"),
        ("--backup-store store --master-key-file key", ""),
    ],
)
def test_a_store_elsewhere_needs_a_master_key_elsewhere(up, tmp_path, flags, refusal):
    for name in ("key", ".quorate/key", "store/key"):
        write(tmp_path / name)
    assert refusal in up(flags)
    assert bool(up(flags)) == bool(refusal)


def test_that_holds_for_a_cluster_that_gets_its_store_later_or_by_a_link(up, tmp_path, monkeypatch):
    write(tmp_path / ".quorate/master.key")
    assert not up("")
    assert "move .quorate/master.key to a FILE" in up("--backup-store store")
    (tmp_path / ".quorate/backups").symlink_to(tmp_path / "store")
    assert "move .quorate/master.key to a FILE" in up("")
    monkeypatch.setenv("QUORATE_MASTER_KEY", KEY)
    assert not up("")


def test_a_region_may_use_the_store_beside_it(up, tmp_path):
    flags = "--data-dir all/us-east-1 --backup-store all/backups"
    assert "--master-key-file" in up(flags)
    write(tmp_path / "all/ports.json", "{}")
    assert not up(flags)


def test_flags_that_the_stored_data_cannot_honour_are_refused(up, tmp_path):
    node = tmp_path / ".quorate/storage-az1-0"
    assert not up("--encryption on")
    write(node / "node.json", json.dumps({"cluster_id": "c"}))
    assert not up("")
    assert "run `quorate encryption on`" in up("--encryption on")
    write(node / "keys")
    assert "has no master.key" in up("")
    write(tmp_path / "key")
    assert not up("--encryption on --master-key-file key")


def test_enforcing_beside_functions_needs_a_runner(up):
    assert not up("--function-code on")
    assert "--function-runner PATH" in up("--function-code on --auth enforce")
    assert "--function-runner PATH" in up("--function-code on --host 0.0.0.0 --tls-proxy")
    assert not up("--function-code on --auth enforce --function-runner socket")


def test_no_variable_switches_the_wait_for_the_disk_off(up, monkeypatch):
    assert not up("--no-fsync")
    monkeypatch.setenv("QUORATE_NO_FSYNC", "true")
    assert "QUORATE_NO_FSYNC" in up("")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("QUORATE_CLUSTER_TSL", "QUORATE_CLUSTER_TLS"),
        ("QUORATE_MASTERKEY_FILE", "QUORATE_MASTER_KEY_FILE"),
        ("QUORATE_BACKUPS_STORE", "QUORATE_BACKUP_STORE"),
        ("QUORATE_FUNCTION_RUNER", "QUORATE_FUNCTION_RUNNER"),
        ("quorate_auth", "QUORATE_AUTH"),
    ],
)
def test_a_misspelt_protection_stops_the_start(up, monkeypatch, typed, meant):
    check_spelling({typed: "x", meant: "x"})
    monkeypatch.setenv(typed, "x")
    assert f"{typed} is unknown: did you mean {meant}?" in up("")


def test_no_variable_in_use_counts_as_misspelt():
    files = (ROOT / "tests/upgrade/offered").glob("*.txt")
    offered = {name for file in files for name in re.findall(r"QUORATE_\w+", file.read_text())}
    assert "QUORATE_ADMIN" in offered
    of_kubernetes = {"QUORATE_PORT", "QUORATE_SERVICE_HOST", "QUORATE_ADMIN_PORT_50051_TCP"}
    for name in offered | of_kubernetes | {each.variable for each in SETTINGS}:
        check_spelling({name: "x"})


@pytest.mark.parametrize("mark", [None, "flag", "root.key", "cluster-certs/ca.crt"])
def test_a_cluster_that_has_checked_callers_gets_certificates(tmp_path, mark):
    if mark not in (None, "flag"):
        write(tmp_path / mark)
    options = UpOptions(tmp_path, checks_callers=mark == "flag")
    given = with_own_certificates(options).passed_on.get("--cluster-tls")
    assert given == (mark and str(tmp_path / "cluster-certs"))
    assert (tmp_path / "cluster-certs/router/tls.key").exists() == bool(mark)


@pytest.mark.parametrize(
    ("made_days_ago", "is_kept"), [(-1, False), (1, True), (2900, True), (2940, False)]
)
def test_certificates_that_are_not_valid_for_long_are_replaced(tmp_path, made_days_ago, is_kept):
    folder = tmp_path / "cluster-certs"
    made = datetime.now(UTC) - timedelta(made_days_ago)
    CertificateDirectory(folder, made).create_cluster((), 3650)
    before = (folder / "ca.crt").read_bytes()
    ClusterTls(cluster_certificates(tmp_path), "router", "require")
    assert ((folder / "ca.crt").read_bytes() == before) == is_kept


def test_an_endpoint_beyond_loopback_counts_as_the_host_does(up, tmp_path):
    endpoint = {"VpcEndpointId": "vpce-0a1b2c3d", "VpcId": "vpc-0123abcd", "Listen": "0.0.0.0:8100"}
    write(tmp_path / "endpoints", json.dumps([endpoint]))
    assert "0.0.0.0:8100 without TLS" in up("--vpc-endpoints endpoints")
    assert "--function-runner" in up("--vpc-endpoints endpoints --tls-proxy --function-code on")


def test_certificates_stay_out_of_git_and_those_of_another_ca_are_not_replaced(tmp_path):
    ours, public = (CertificateDirectory(tmp_path / name, datetime.now(UTC)) for name in "ab")
    for each in (ours, public):
        each.create_cluster((), 30)
    assert (tmp_path / "a/.gitignore").read_text() == "*\n"
    shutil.copytree(tmp_path / "b/endpoint", tmp_path / "a/endpoint", dirs_exist_ok=True)
    before = {file: file.read_bytes() for file in tmp_path.glob("a/*/tls.*")}
    for step in (lambda: ours.renew(30), lambda: ours.create_cluster(["db.example"], 30)):
        with pytest.raises(ValueError, match="another CA has issued"):
            step()
    assert {file: file.read_bytes() for file in before} == before
