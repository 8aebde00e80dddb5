"""Directories of `quorate certs`."""

from datetime import UTC, datetime

import pytest

from cli.certificates.directory import CertificateDirectory


@pytest.fixture
def directory(tmp_path):
    made = CertificateDirectory(tmp_path / "certs", datetime.now(UTC))
    made.create_cluster([], 365)
    return made


@pytest.fixture
def certs(tmp_path, directory):
    """The path of `directory`."""
    return tmp_path / "certs"


@pytest.fixture
def foreign(tmp_path, certs):
    """Another cluster's certificates. Their holders trust our authority too, so any refusal is ours."""
    path = tmp_path / "foreign"
    CertificateDirectory(path, datetime.now(UTC)).create_cluster([], 365)
    for file in path.glob("*/ca.crt"):
        file.write_bytes(file.read_bytes() + (certs / "ca.crt").read_bytes())
    return path
