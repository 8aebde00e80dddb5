"""The hosts and the authorities with which a process would reach AWS. Nothing is sent."""

import asyncio
import os
import ssl
import sys
from contextlib import nullcontext

import certifi
import pytest
from botocore.loaders import Loader

from runtime.aws_domains import domains_of
from runtime.objects.s3 import Clients
from runtime.objects.s3_service import read_service
from runtime.objects.store import Bucket, StoreRefused
from runtime.trust import https_context


def test_s3_has_the_domain_that_botocore_knows_for_each_region():
    key = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
    for partition in Loader().load_data("partitions")["partitions"]:
        usual, dual = (partition["outputs"][name] for name in ("dnsSuffix", "dualStackDnsSuffix"))
        for region in (name for name in partition["regions"] if not name.endswith("-global")):
            assert domains_of(region) == (usual, dual)
            assert (
                read_service(key | {"AWS_REGION": region}).endpoint
                == f"https://s3.{region}.{usual}"
            )
    assert read_service(key).in_region("eusc-de-east-1").endpoint.endswith(".amazonaws.eu")


@pytest.mark.parametrize("has", ["nothing", "a folder", "a variable", "a file"])
def test_only_a_python_without_authorities_gets_those_of_certifi(monkeypatch, tmp_path, has):
    paths, loaded = ssl.get_default_verify_paths()._replace(cafile=None, capath=str(tmp_path)), []
    monkeypatch.setattr(ssl, "get_default_verify_paths", lambda: paths)
    monkeypatch.setattr(ssl.SSLContext, "load_default_certs", lambda *_: None)
    monkeypatch.setattr(
        ssl.SSLContext, "load_verify_locations", lambda _, file, *__: loaded.append(file)
    )
    for name in ("SSL_CERT_FILE", "SSL_CERT_DIR"):
        monkeypatch.delenv(name, raising=False)
    if has == "a folder":
        (tmp_path / "0123abcd.0").touch()
    if has == "a variable":
        monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))
    https_context("ca.pem" if has == "a file" else None)
    assert loaded == {"nothing": [certifi.where()], "a file": ["ca.pem"]}.get(has, [])


def test_s3_gets_certifi_on_a_system_without_authorities_unless_that_was_chosen(
    monkeypatch, tmp_path
):
    def begin():
        clients = Clients({"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"})
        return asyncio.run(clients.begin(Bucket("backups")))

    empty = {"SSL_CERT_FILE": os.devnull, "SSL_CERT_DIR": str(tmp_path)}
    for name, path in empty.items():
        monkeypatch.setenv(name, path)
    # Elsewhere the library asks the operating system, which always has some.
    with (
        pytest.raises(StoreRefused, match="CA bundle") if sys.platform == "linux" else nullcontext()
    ):
        begin()
    for name, path in empty.items():
        monkeypatch.delenv(name)
        os.putenv(name, path)  # only the library sees this, so it finds no authorities
    assert begin().bucket.name == "backups"
