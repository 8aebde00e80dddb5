"""A cluster that only reported a missing `kms:Decrypt` enforces it, and its operator learns for whom."""

import json
from contextlib import ExitStack, contextmanager

import pytest

from cli.up.cluster_file import read_cluster_file
from quorate.client import Credentials
from tests.cluster.harness import ROOT
from tests.cluster.regions import quorate
from tests.damage.old_data import MASTER_KEY
from tests.local.permissions.harness import allow, deny, document
from tests.local.process import running_local
from tests.support import vectors
from tests.support.enforcing import ACCOUNT, KEY_FLAGS, ROOT_KEY, Server
from tests.support.keyed_tables import ITEM, STREAM, create, item_of, settled, under
from tests.support.triggers import refusal
from tests.upgrade.regions import A, Region
from tests.upgrade.releases import python_of
from tests.upgrade.samples import unpack


@contextmanager
def enforcing(data, *flags, python=""):
    flags = "--auth=enforce", *KEY_FLAGS, f"--master-key={MASTER_KEY}", f"--data-dir={data}", *flags
    with running_local(*flags, python=python) as local:
        yield Server(local.http, local.grpc)


def make(source, data):
    with enforcing(data, python=python_of(source)) as server:
        key = server.client("kms").create_key()["KeyMetadata"]["Arn"]
        create(server.client("dynamodb"), "orders", under(key))
        reader = server.new_user("reader", allow("dynamodb:GetItem"))
        assert item_of(server.client("dynamodb", reader), "orders") == ITEM
    return {"key": key, "reader": [reader.access_key, reader.secret_key]}


def test_a_reader_of_0_8_0_is_refused_until_it_gets_the_permission(tmp_path):
    expected = unpack("key_permissions", "c610d0bf", tmp_path)
    with enforcing(tmp_path) as server:
        reader = server.client("dynamodb", Credentials(*expected["reader"]))
        assert "kms:Decrypt" in refusal(item_of, reader, "orders")
        grant(server, "reader", expected["key"])
        assert item_of(reader, "orders") == ITEM


def grant(server, user, key):
    """Give the statement of docs/run/encryption.md."""
    via = {
        "kms:ViaService": f"dynamodb.{A}.amazonaws.com",
        "kms:EncryptionContext:aws:dynamodb:tableName": "orders",
    }
    policy = document(allow("kms:Decrypt", key, Condition={"StringEquals": via}))
    server.client("iam").put_user_policy(UserName=user, PolicyName="key", PolicyDocument=policy)


def is_served(client):
    try:
        return item_of(client, "orders") == ITEM
    except client.exceptions.ClientError as error:
        if "kms:Decrypt" not in str(error):
            raise
        return False


def add_callers(server, key):
    """Add the table `items` with callers of many kinds. Return those that may reach it but lack its key."""
    db, index = server.client("dynamodb"), vectors.index()
    table = db.create_table(
        **vectors.table(index, name="items", SSESpecification=under(key), **STREAM)
    )["TableDescription"]
    stream, arn = settled(db, "items")["LatestStreamArn"], table["TableArn"]
    get, decrypt = allow("dynamodb:GetItem", arn), allow("kms:Decrypt")
    far = {"NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"}}
    lacking = {
        "tenant": [get | {"Condition": {"StringEquals": {"dynamodb:LeadingKeys": "a"}}}],
        "searcher": [allow("dynamodb:*", f"{arn}/index/{index['IndexName']}")],
        "follower": [allow("dynamodb:GetRecords", stream)],
        "remote": [get, decrypt, deny("kms:Decrypt", Condition=far)],
    }
    others = {
        "grantee": [get],
        "denied": [get, deny("dynamodb:*")],
        "watcher": [allow("dynamodb:DescribeTable")],
    }
    for name, statements in (lacking | others).items():
        server.new_user(name, *statements)
    users = f"arn:aws:iam::{ACCOUNT}:user/"
    kms = server.client("kms")
    for name in ("grantee", "idle", "permitted"):
        kms.create_grant(KeyId=key, GranteePrincipal=users + name, Operations=["Decrypt"])
    trust = document({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": ACCOUNT}})
    role = server.client("iam").create_role(RoleName="invited", AssumeRolePolicyDocument=trust)[
        "Role"
    ]["Arn"]
    db.put_resource_policy(ResourceArn=arn, Policy=document(get | {"Principal": {"AWS": role}}))
    return [role, *(users + name for name in lacking)]


@pytest.mark.timeout(600)
def test_doctor_names_the_idle_callers_that_are_locked_out(tmp_path):
    (root_key := tmp_path / "root.key").write_text(
        f"[default]\naws_access_key_id={ROOT_KEY.access_key}\naws_secret_access_key={ROOT_KEY.secret_key}\n"
    )
    cluster = Region(tmp_path, A, ROOT, "--auth=enforce", f"--root-key-file={root_key}")

    def named(*more):
        step = "doctor", "--missing-key-permissions", "--json", "--timeout=60"
        ran = quorate(*step, f"--data-dir={cluster.data_dir}", *more)
        assert ran.stdout, ran.stderr
        missing = json.loads(ran.stdout)["missing"]
        assert ran.returncode == bool(missing)
        return [(each["caller"], each["table"], each["key"]) for each in missing]

    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start()
        server = Server(cluster.http, cluster.grpc)
        key = server.client("kms").create_key()["KeyMetadata"]["Arn"]
        create(server.client("dynamodb"), "orders", under(key))
        idle, permitted = (
            server.client("dynamodb", server.new_user(name, allow("dynamodb:GetItem")))
            for name in ("idle", "permitted")
        )
        grant(server, "permitted", key)
        admin_flags = read_cluster_file(cluster.data_dir).first("admin").flags()

        assert named() == [(f"arn:aws:iam::{ACCOUNT}:user/idle", "orders", key)]
        assert named("--", *admin_flags) == named()
        assert (is_served(idle), is_served(permitted)) == (False, True)
        grant(server, "idle", key)
        assert is_served(idle)
        assert named() == []
        lacking = add_callers(server, key)
        assert sorted(named()) == [(arn, "items", key) for arn in sorted(lacking)]
