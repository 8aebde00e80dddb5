"""Imports, exports and bulk puts on SeaweedFS, each of which runs longer than the keys that it is given."""

import asyncio
import gzip
import json
from contextlib import closing

import boto3
import pytest
from botocore.config import Config

from admin.control.backups.exports import data_files
from tests.local.backups import test_bulk_puts as bulk_puts
from tests.local.backups import test_imports as imports
from tests.local.backups.bucket_jobs import ended_export, put_all, recoverable, start_export
from tests.local.database import on_loop, started
from tests.support.servers.s3_gate import gate_before
from tests.support.servers.s3_servers import SeaweedFS, running

ITEMS = [imports.keyed(f"item-{number}") for number in range(8)]


class RenewingSeaweedFS(SeaweedFS):
    """Has a user with one key at a time, which is managed through the server's IAM API."""

    user_key_id = None

    def arguments(self):
        return [*super().arguments(), "-s3.iam.readOnly=false"]

    def iam(self):
        session = boto3.Session(self.key_id, self.secret, region_name="us-east-1")
        return closing(session.client("iam", endpoint_url=self.endpoint, config=Config(proxies={})))

    def start(self):
        super().start()
        allow = {"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [allow]})
        with self.iam() as iam:
            iam.create_user(UserName="quorate")
            iam.put_user_policy(UserName="quorate", PolicyName="all", PolicyDocument=policy)

    def renew(self, file):
        """Put a new key into a file of credentials, and revoke the one before it."""
        with self.iam() as iam:
            key = iam.create_access_key(UserName="quorate")["AccessKey"]
            file.write_text(
                f"[default]\naws_access_key_id = {key['AccessKeyId']}\n"
                f"aws_secret_access_key = {key['SecretAccessKey']}\n"
            )
            if self.user_key_id:
                iam.delete_access_key(UserName="quorate", AccessKeyId=self.user_key_id)
            self.user_key_id = key["AccessKeyId"]


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running(RenewingSeaweedFS(tmp_path_factory.mktemp("s3"))) as started_server:
        with started_server.client() as client:
            for name in ("files", "out"):
                client.create_bucket(Bucket=name)
            for number, item in enumerate(ITEMS):
                client.put_object(Bucket="files", Key=f"data/{number}", Body=imports.lines(item))
        yield started_server


@pytest.fixture
def renewals(server, tmp_path, monkeypatch):
    """A function that renews the key whenever a request for one of some paths is on its way."""
    file = tmp_path / "credentials"
    server.renew(file)
    with gate_before(server) as gate:
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", gate.endpoint)
        monkeypatch.setenv("QUORATE_S3_CREDENTIALS_FILE", str(file))

        async def renew_at(holds):
            for hold in holds:
                assert await asyncio.to_thread(hold.reached.wait, 20), "the job has ended early"
                await asyncio.to_thread(server.renew, file)
                hold.released.set()

        yield lambda *requests: renew_at([gate.hold(*request) for request in requests])


@on_loop
async def test_an_import_outlasts_its_keys(renewals):
    async with started("--buckets", "s3") as database:
        renewing = renewals(("GET", "list-type", 0), ("GET", "/data/2", 0), ("GET", "/data/6", 0))
        begun = await imports.start(database)
        await renewing
        assert imports.outcome(await imports.ended(database, begun)) == ("COMPLETED", 8, 8, 0)
        assert await imports.scan(database) == ITEMS


@on_loop
async def test_a_bulk_put_outlasts_its_keys(renewals):
    async with started("--buckets", "s3") as database:
        await database.create()
        renewing = renewals(("GET", "/data/2", 0), ("GET", "/data/6", 0), ("PUT", "manifest", 0))
        named = await bulk_puts.start(database, {"S3Bucket": "files", "S3KeyPrefix": "data/"})
        await renewing
        assert bulk_puts.outcome(await bulk_puts.ended(database, named)) == ("COMPLETED", 8, 0)
        assert await imports.scan(database) == ITEMS


@on_loop
async def test_an_export_outlasts_its_keys(server, renewals, monkeypatch):
    monkeypatch.setattr(data_files, "FILE_BYTES", 1)
    async with started("--buckets", "s3") as database:
        await recoverable(database)
        await put_all(database, ITEMS)
        renewing = renewals(("PUT", "/data/", 1), ("PUT", "/data/", 5), ("PUT", "manifest", 0))
        begun = await start_export(database, S3Prefix="export")
        await renewing
        assert (await ended_export(database, begun))["ExportStatus"] == "COMPLETED"
    with server.client() as client:
        files = [
            client.get_object(Bucket="out", Key=each["Key"])["Body"].read()
            for each in client.list_objects_v2(Bucket="out", Prefix="export/")["Contents"]
            if "/data/" in each["Key"]
        ]
    found = [json.loads(line) for file in files for line in gzip.decompress(file).splitlines()]
    assert sorted((each["Item"] for each in found), key=str) == ITEMS
