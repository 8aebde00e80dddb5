"""`quorate certs`, the reloading of folders, and what operators are told."""

import shutil
import time
from datetime import UTC, datetime, timedelta

import pytest
from prometheus_client import CollectorRegistry

from cli.certificates.directory import CertificateDirectory, read_certificates
from cli.main import main
from runtime.process.tls.cluster import ClusterTls
from runtime.process.tls.folder import BadCertificates
from runtime.process.tls.monitor import TlsMonitor
from runtime.process.tls.ports import EndpointTls


def run(step, path, *flags):
    return main(["certs", step, str(path), *flags])


def contents(path):
    return {file: file.read_bytes() for file in path.rglob("*") if file.is_file()}


def test_create_keeps_what_exists_and_adds_hosts(certs, capsys):
    before = contents(certs)
    assert run("create", certs) == 0
    assert contents(certs) == before
    assert run("create", certs, "--host", "db.example.com,192.0.2.1") == 0
    changed = {file.parent.name for file, data in contents(certs).items() if data != before[file]}
    assert changed == {"endpoint"}
    assert run("renew", certs) == run("show", certs) == 0
    assert "localhost, 127.0.0.1, ::1, db.example.com, 192.0.2.1" in capsys.readouterr().out
    secrets = [file for file, data in contents(certs).items() if b"PRIVATE KEY" in data]
    assert {file.stat().st_mode & 0o777 for file in secrets} == {0o600}
    assert run("renew", certs, "--days", "5") == 0
    assert run("show", certs / "router") == 1


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--host", "Admin.quorate.internal"], "reserved for roles"),
        (["--host", "*.quorate.internal"], "reserved for roles"),
        (["--host", "https://db:8000"], "neither a host name nor"),
        (["--region", "eu-west-1"], "needs --host"),
        (["--region", "eu-west-1", "--host", "eu"], "need their own CA"),
    ],
)
def test_bad_input_changes_nothing(certs, capsys, flags, message):
    before = contents(certs)
    assert run("create", certs, *flags) == 1
    assert message in capsys.readouterr().err
    assert contents(certs) == before


def test_the_old_authority_stays_while_it_is_needed(certs, capsys):
    [old] = read_certificates(certs / "ca.crt")
    assert run("add-ca", certs) == run("add-ca", certs) == 0
    assert run("drop-ca", certs) == 1
    assert "certs renew" in capsys.readouterr().err
    [new, kept] = read_certificates(certs / "router/ca.crt")
    assert kept == old
    assert run("renew", certs) == run("drop-ca", certs) == 0
    assert read_certificates(certs / "router/ca.crt") == [new]


def test_a_directory_without_its_authority_gets_no_second_one(certs, capsys):
    shutil.rmtree(certs / "authority")
    assert run("create", certs) == 0
    assert run("create", certs, "--host", "db") == run("renew", certs) == 1
    assert "ca.pem is missing" in capsys.readouterr().err


@pytest.mark.parametrize(
    "message",
    [
        "No such file",
        "no certificate in PEM",
        "not the unencrypted key",
        "another role",
        "not valid under",
        "expired",
    ],
)
def test_unusable_files_stop_a_start_and_never_replace_good_ones(
    certs, foreign, directory, message
):
    folder = ClusterTls(certs, "router", "require").folder
    good, path = folder.current(), certs / "router"
    saved = contents(path)
    {
        "No such file": (path / "tls.key").unlink,
        "no certificate in PEM": lambda: (path / "ca.crt").write_text(""),
        "not the unencrypted key": lambda: shutil.copy(certs / "admin/tls.key", path),
        "another role": lambda: shutil.copytree(certs / "admin", path, dirs_exist_ok=True),
        "not valid under": lambda: shutil.copy(foreign / "ca.crt", path),
        "expired": lambda: CertificateDirectory(certs, datetime.now(UTC) - timedelta(2)).renew(1),
    }[message]()
    with pytest.raises(BadCertificates, match=message):
        ClusterTls(certs, "router", "require")
    assert folder.current() is good
    assert message in folder.failure
    for file, data in saved.items():
        file.write_bytes(data)
    directory.renew(30)
    assert folder.current().chain != good.chain
    assert not folder.failure


def test_a_mounted_secret_changes_by_a_symbolic_link(certs, foreign, tmp_path):
    mount = tmp_path / "mount"
    mount.mkdir()
    (mount / "..data").symlink_to(certs / "endpoint")
    for name in ("tls.crt", "tls.key"):  # public authorities deliver no ca.crt
        (mount / name).symlink_to(f"..data/{name}")
    folder = EndpointTls(mount, "require").folder
    (mount / "..next").symlink_to(foreign / "endpoint")
    (mount / "..next").replace(mount / "..data")
    assert folder.current().chain == read_certificates(foreign / "endpoint/tls.crt")


def test_days_left_are_a_metric_and_an_hourly_warning(certs, caplog):
    now = time.time()
    monitor = TlsMonitor({"cluster": ClusterTls(certs, "router", "require")}, lambda: now)
    registry = CollectorRegistry()
    registry.register(monitor)
    for step_s, warnings in ((0, 0), (350 * 86_400, 1), (60, 1), (3600, 2)):
        now += step_s
        monitor.check()
        assert caplog.messages.count("certificate expires soon") == warnings
    for which, days in (("own", 15), ("authority", 3300)):
        labels = {"use": "cluster", "certificate": which}
        assert round(registry.get_sample_value("quorate_tls_certificate_days_left", labels)) == days
        seconds = registry.get_sample_value("quorate_tls_certificate_remaining_seconds", labels)
        assert round(seconds / 86_400) == days
