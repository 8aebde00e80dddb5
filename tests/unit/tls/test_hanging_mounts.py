"""Certificates, keys and settings on a mount that hangs. A named pipe without a writer stands in for it."""

import asyncio
import os
import threading
from contextlib import contextmanager

import pytest

from admin.triggers.delivery.errors import Outage
from admin.triggers.targets.kafka import Producer
from runtime.bulkheads import reloading
from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.objects.s3_service import KeyFile
from runtime.process.master_key_source import MasterKeyFile
from runtime.process.tls.folder import CertificateFolder
from tests.support.waiting import wait_until

RESCUE_S = 10.0


@contextmanager
def hanging(path):
    """Let readers of a file hang, and fail if the block itself does. Afterwards the file is as before."""
    kept, pipe, is_over = path.with_name("kept"), path.with_name("pipe"), threading.Event()
    path.rename(kept)
    os.mkfifo(pipe)
    os.link(pipe, path)

    def release():
        is_over.wait(RESCUE_S)
        kept.replace(path)
        os.close(os.open(pipe, os.O_RDWR))

    (thread := threading.Thread(target=release)).start()
    try:
        yield
        assert kept.exists(), "the caller has hung"
    finally:
        is_over.set()
        thread.join()


@pytest.fixture(autouse=True)
def _impatient(monkeypatch):
    monkeypatch.setattr(reloading, "PATIENCE_S", 0.05)
    monkeypatch.setattr(MOUNTED_FILES, "_timeout_s", 0.05)


def test_certificates_stay_in_use_and_only_one_caller_waits(certs, caplog):
    folder = CertificateFolder(certs / "router")
    before = folder.current()
    with hanging(certs / "router/tls.crt"):
        assert all(folder.current() is before for _ in range(1000))
        assert "do not answer" in folder.failure
        assert "files do not answer" in caplog.text
    wait_until(lambda: folder.current() is not before and not folder.failure, 30, "read again")


@pytest.mark.parametrize(
    ("text", "reader"),
    [
        ("{}", lambda path: MasterKeyFile(path).keys),
        (
            "[default]\naws_access_key_id=A\naws_secret_access_key={}",
            lambda path: KeyFile(str(path), "default").read,
        ),
    ],
)
def test_keys_stay_in_use_and_are_renewed_afterwards(tmp_path, text, reader):
    (path := tmp_path / "keys").write_text(text.format("a" * 40))
    read = reader(path)
    before = read()
    with hanging(path):
        assert read() == before
    path.write_text(text.format("b" * 40))
    wait_until(lambda: read() != before, 30, "read again")


@pytest.mark.parametrize("name", ["properties", "ca.crt"])
def test_kafkas_files_are_an_outage_of_that_destination(certs, name):
    file = certs / "properties"
    file.write_text(f"bootstrap.servers=127.0.0.1:0\nssl.ca.location={certs / 'ca.crt'}\n")
    with hanging(certs / name), pytest.raises(Outage, match="--kafka-config: no answer"):
        asyncio.run(Producer(file).open())
