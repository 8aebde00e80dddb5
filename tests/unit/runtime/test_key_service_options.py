"""The settings of outside key services."""

from pathlib import Path

import pytest

from runtime.encryption.table_keys import KeyServiceOptions
from runtime.process.key_files import BadKey


@pytest.mark.parametrize(
    ("url_name", "file_name"),
    [("kms_endpoint", "kms_credentials"), ("vault_transit", "vault_token")],
)
def test_keys_travel_in_plain_http_only_on_loopback_or_by_a_flag(url_name, file_name):
    def options(base, **more):
        return KeyServiceOptions(
            **{url_name: f"{base}/v1/transit", file_name: Path("file")}, **more
        )

    for base in (
        "https://keys.example",
        "http://127.0.0.1:8200",
        "http://localhost",
        "http://[::1]",
    ):
        options(base)
    with pytest.raises(BadKey, match=r"use https://.*--key-service-plain-http"):
        options("http://keys.example")
    assert options("http://keys.example", plain_http="on").plain_http == "on"
