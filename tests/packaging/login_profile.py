"""A profile of `aws login` gives its key. That needs the extra `aws`, so only `lowest.py` runs this file."""

import hashlib
import json
import os
from datetime import UTC, datetime, timedelta

from cli.connecting.credentials import Profiles
from tests.integration.moving.test_credentials import aws, signer  # noqa: F401

SESSION = "arn:aws:iam::111122223333:user/deployer"


def test_a_profile_of_aws_login(aws, tmp_path, monkeypatch):  # noqa: F811
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    cache = tmp_path / ".aws/login/cache"
    cache.mkdir(parents=True)
    (tmp_path / ".aws/config").write_text(f"[profile shop]\nlogin_session = {SESSION}\n")
    key = {
        "accessKeyId": "ASIALOGIN",
        "secretAccessKey": "secret",
        "sessionToken": "token",
        "accountId": "111122223333",
        # It lasts long enough that botocore asks nobody for a new one.
        "expiresAt": (datetime.now(UTC) + timedelta(hours=5)).isoformat(),
    }
    token = {"accessToken": key, "refreshToken": "", "dpopKey": "", "clientId": ""}
    (cache / f"{hashlib.sha256(SESSION.encode()).hexdigest()}.json").write_text(json.dumps(token))
    found = Profiles(dict(os.environ)).of_side("from", "shop", "eu-west-1", is_aws=True)
    assert signer(aws, aws.endpoint(key=found)) == "ASIALOGIN"
