"""Checks that a profile of `aws login` gives its key. `lowest.py` runs this with the extra `aws`."""

import hashlib
import json
import os
import tempfile
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock

from cli.connecting.credentials import Profiles
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock

SESSION = "arn:aws:iam::111122223333:user/deployer"


def log_in(home: Path) -> None:
    """Do what `aws login` does."""
    cache = home / ".aws/login/cache"
    cache.mkdir(parents=True)
    (home / ".aws/config").write_text(f"[profile shop]\nlogin_session = {SESSION}\n")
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


def main() -> None:
    """Sign a call to a stand-in with that profile."""
    with tempfile.TemporaryDirectory() as home:
        log_in(Path(home))
        variables = {"HOME": home, "AWS_EC2_METADATA_DISABLED": "true"}
        with mock.patch.dict(os.environ, variables, clear=True):
            key = Profiles(variables).of_side("from", "shop", "eu-west-1", is_aws=True)
            aws = AwkwardSource(0, FRIENDLY, Clock(speed=0))
            aws.endpoint(key=key).call("ListTables", {})
    assert aws.calls[-1].key_id == "ASIALOGIN"


if __name__ == "__main__":
    main()
