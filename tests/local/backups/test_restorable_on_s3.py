"""What is offered can be restored, on a real S3 server: stores that differ, refused deletes, and versioning."""

import asyncio
import os
import secrets
import threading
from contextlib import contextmanager

import pytest

from catalog.backups.rows import ArchiveRow
from runtime.process import stores
from runtime.process.stores import open_store
from tests.local.backups.operators import operated
from tests.local.backups.test_archives import archive_of, metric, passes_until, restored, switch
from tests.local.backups.test_read_back import answer_at_once, latest_us, nodes, rounds  # noqa: F401
from tests.local.backups.test_verification import FAILURES, status_of
from tests.local.database import on_loop, started
from tests.support.servers.s3_gate import Gate, _Relay
from tests.support.servers.s3_servers import SeaweedFS, running

DENIED = b"<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running(SeaweedFS(tmp_path_factory.mktemp("s3"))) as started_server:
        yield started_server


@pytest.fixture
def new_bucket(server, monkeypatch):
    """Makes a bucket and returns its name. Databases that start in the test reach the server."""
    for name, text in server.environment.items():
        monkeypatch.setenv(name, text)

    def make():
        name = f"b{secrets.token_hex(6)}"
        server.make_bucket(name)
        return name

    return make


class _WithoutDeletes(_Relay):
    def refuse(self):
        if self.command == "POST" and "?delete" not in self.path:
            self.relay()
            return
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.send_response_only(403)
        self.send_header("content-length", str(len(DENIED)))
        self.end_headers()
        self.wfile.write(DENIED)

    do_POST = do_DELETE = refuse  # noqa: N815


@contextmanager
def refusing_deletes(server):
    """The endpoint of a relay that answers as S3 does to a key that may not delete."""
    with Gate(server.port) as gate:
        gate.RequestHandlerClass = _WithoutDeletes
        threading.Thread(target=gate.serve_forever, daemon=True).start()
        try:
            yield gate.endpoint
        finally:
            gate.shutdown()


@pytest.mark.parametrize("kind", ["buckets", "folders"])
@on_loop
async def test_a_node_with_another_store_offers_nothing_and_loses_nothing(
    kind,
    new_bucket,
    nodes,  # noqa: F811
    monkeypatch,
    tmp_path,
):
    monkeypatch.setattr(stores, "S3_TRUST_S", 0.0)  # no real bucket changes under a process
    if kind == "buckets":
        shared, other = f"s3://{new_bucket()}", f"s3://{new_bucket()}"
    else:
        shared, other = str(tmp_path / "share"), str(tmp_path / "disk")
        os.mkdir(other)
    async with operated(shared) as site:
        db = site.database
        nodes[0].store = elsewhere = open_store(other, os.environ)
        await db.create()
        await db.put("a")
        answer_at_once(monkeypatch)
        await switch(db, True)
        await db.put("b")
        await rounds(db, 3)
        assert latest_us(db) == 0
        await passes_until(db, lambda: metric(db, FAILURES) == 1)
        assert "does not see the admin's backup store" in await status_of(db)
        ran = await site.quorate("backups", "verify")
        assert (ran.code, "NO TIME CAN BE RESTORED" in ran.out) == (1, True), ran
        assert [each async for each in elsewhere.objects("")] == []

        nodes[0].store = open_store(shared, os.environ)
        await passes_until(db, lambda: latest_us(db) and not archive_of(db).trouble)
        assert await restored(db) == "ab"
        assert (await site.done("backups", "verify"))[0]["item_count"] == 2
        await passes_until(db, lambda: metric(db, FAILURES) == 0)

        # The share goes away again, after the node has seen it.
        nodes[0].store = elsewhere
        await db.put("c")
        written_us = db.now() * 1e6
        await passes_until(db, lambda: "does not see the admin's" in archive_of(db).trouble)
        assert latest_us(db) < written_us
        assert [each async for each in elsewhere.objects("")] == []


@on_loop
async def test_a_key_that_may_not_delete_backs_up_and_restores_all(server, new_bucket, monkeypatch):
    with refusing_deletes(server) as endpoint:
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", endpoint)
        async with operated(f"s3://{new_bucket()}") as site:
            db = site.database
            await db.create()
            await switch(db, True)
            for key in "abcdefghi":
                await db.put(key)
                await db.advance(5)
            assert archive_of(db).trouble == ""
            assert await restored(db) == "abcdefghi"
            await site.done("backup", "whole")
            await site.done(
                "restore",
                "--table",
                "items",
                "--backup",
                "whole",
                "--to",
                "again",
                "--without-protection",
            )
            await site.until(lambda view: not view.jobs)
            rows = site.admin.catalog.view.rows(
                ArchiveRow
            ).values()  # the new table has recovery on too
            await passes_until(
                db, lambda: all(any(w.latest_us for w in r.windows) for r in rows if r.period_days)
            )
            await site.done("backups", "verify")
            assert metric(db, "quorate_admin_archive_delete_failures_total") >= 1


@on_loop
async def test_an_idle_table_leaves_no_versions_and_no_markers(server, new_bucket):
    bucket = new_bucket()

    def versions_and_markers():
        with server.client() as client:
            found = client.list_object_versions(Bucket=bucket)
        return len(found.get("Versions", ())), len(found.get("DeleteMarkers", ()))

    with server.client() as client:
        client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    async with started(f"--backup-store=s3://{bucket}") as db:
        await db.create()
        await switch(db, True)
        for key in "abc":
            await db.put(key)
            await rounds(db, 2, 1)
        before = await asyncio.to_thread(versions_and_markers)
        assert before[1] > 0, "the bucket keeps versions"
        await rounds(db, 14, 1)
        at = db.now()
        await rounds(db, 1, 1)
        assert await asyncio.to_thread(versions_and_markers) == before
        assert latest_us(db) > at * 1e6
        assert await restored(db, at) == "abc"
