"""`quorate copy` from moto, whose streams, STS and S3 were written by others. Needs `moto_server` on the PATH."""

import os
import subprocess
import sys
import threading
from contextlib import ExitStack, closing

import pytest

from cli.client.endpoints import Endpoint
from cli.client.replicator_state import StateTable
from quorate.testing import local
from runtime.process.key_files import KeyPair
from tests.cluster.backups.test_moving import client_at
from tests.cluster.harness import ROOT
from tests.local.backups.test_copy_command import (
    DEFINITION,
    change,
    fill,
    item_of,
    items,
    write_export,
)
from tests.support.children import DYING_WITH_PARENT
from tests.support.servers.s3_servers import Moto, running
from tests.support.waiting import wait_until

TIMEOUT_S = 120
VIEWS = {
    "new": "NEW_IMAGE",
    "old": "OLD_IMAGE",
    "keys": "KEYS_ONLY",
    "none": None,
}


def key_of(number):
    return {name: item_of(number)[name] for name in ("pk", "sk")}


def write_to_all(client, first):
    """Put, update and delete in each table, by each kind of request that moto records."""
    add = {"UpdateExpression": "ADD tally :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
    for name in VIEWS:
        client.put_item(TableName=name, Item=item_of(first + 100))
        client.update_item(TableName=name, Key=key_of(first), **add)
        client.update_item(TableName=name, Key=key_of(first), **add)
        client.delete_item(TableName=name, Key=key_of(first + 1))
        batch = [{"DeleteRequest": {"Key": key_of(first + n)}} for n in (2, 3)]
        client.batch_write_item(RequestItems={name: batch})
        client.put_item(TableName=name, Item=item_of(first + 2) | {"back": {"BOOL": True}})


@pytest.fixture(scope="module")
def moto(tmp_path_factory):
    with running(Moto(tmp_path_factory.mktemp("moto"))) as server:
        yield server


@pytest.fixture
def environment(tmp_path):
    """The variables of a command, with none of the machine's keys."""
    own = {"HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}
    return own | {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}


def test_tables_are_loaded_followed_and_resumed_after_a_kill(moto, environment, tmp_path):
    def start():
        # Without an overlap, the streams are older than the replay, and the follower asks for AT_TIMESTAMP.
        command = [sys.executable, "-m", "quorate", "copy", "--follow", "--enable-stream"]
        command += [
            "--from",
            moto.endpoint,
            "--to",
            ours.endpoint,
            "--lease=2",
            "--overlap=0",
            "--empty-pages=2",
        ]
        with log.open("a") as out:
            process = subprocess.Popen(
                [*DYING_WITH_PARENT, *command], env=environment, stdout=out, stderr=out
            )
        stack.callback(process.wait)
        stack.callback(process.kill)
        return process

    def assert_arrives(process):
        def wait(condition, what):
            wait_until(lambda: process.poll() is not None or condition(), TIMEOUT_S, what)
            assert process.poll() is None, log.read_text()

        wait(lambda: all(map(states.read, VIEWS)), "each table has its state")
        tokens = [states.ask_to_drain(name) for name in VIEWS]
        wait(lambda: [states.read(name).state.drained for name in VIEWS] == tokens, "all drain")
        for name in VIEWS:
            assert items(ours.client(), name) == items(theirs, name), name

    log = tmp_path / "follower.log"
    with local() as ours, ExitStack() as stack:
        theirs = stack.enter_context(closing(client_at(moto.endpoint)))
        target = Endpoint(ours.endpoint, "us-east-1", KeyPair("test", "test"), threading.Event())
        states = StateTable(stack.enter_context(closing(target)))
        for name, view in VIEWS.items():
            stream = {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": view}}
            theirs.create_table(TableName=name, **DEFINITION, **(stream if view else {}))
            fill(theirs, name, 40)
        first = start()
        assert_arrives(first)
        write_to_all(theirs, 0)
        assert_arrives(first)
        first.kill()
        first.wait()
        write_to_all(theirs, 10)
        second = start()
        assert_arrives(second)
        assert len(items(ours.client(), "keys")) == 38
        for name in VIEWS:
            states.ask_to_end(name)
        assert second.wait(TIMEOUT_S) == 0, log.read_text()
        assert log.read_text().count("has loaded") == len(VIEWS)


def test_a_profile_with_a_role_signs_for_the_bucket_of_exports(moto, environment, tmp_path):
    write_export(tmp_path / "out", (1, 2), [change(7, "exported")])
    moto.make_bucket("moving")
    with moto.client() as client:
        for file in (each for each in (tmp_path / "out").rglob("*") if each.is_file()):
            key = file.relative_to(tmp_path / "out").as_posix()
            client.put_object(Bucket="moving", Key=key, Body=file.read_bytes())
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws/config").write_text(
        "[profile shop]\nrole_arn = arn:aws:iam::123456789012:role/mover\nsource_profile = me\n"
        "[profile me]\naws_access_key_id = AKIAME\naws_secret_access_key = secret\n"
    )
    environment |= {f"AWS_ENDPOINT_URL_{name}": moto.endpoint for name in ("S3", "STS")}
    with local() as ours:
        ours.create_table(TableName="orders", **DEFINITION)
        command = [sys.executable, "-m", "quorate", "copy", "--from-export", "s3://moving"]
        command += ["--to", ours.endpoint, "--from-profile", "shop", "--unfiltered"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        assert [item["v"] for item in items(ours.client(), "orders")] == [{"S": "exported"}]
