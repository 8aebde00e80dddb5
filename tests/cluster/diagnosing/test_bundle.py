"""`quorate doctor --bundle` on a cluster full of marked secrets, keys and items, with and without a majority.

The tests share the cluster, and the last ones break it.
"""

import base64
import contextlib
import gzip
import io
import json
import stat
import zipfile
import zlib
from urllib.parse import quote

import pytest
from botocore.exceptions import ClientError

from cli.main import main as command
from proto.wire.releases import RELEASE
from runtime.inspection.bundle.wording import PACKAGES
from runtime.process.key_files import KeyPair
from tests.cluster.harness import LocalCluster, running_cluster
from tests.cluster.switching_on import Operator, policy
from tests.support.function_runner import running_runner
from tests.support.keyed_tables import (
    INACCESSIBLE,
    STREAM,
    create,
    definition,
    keep_history,
    settled,
    under,
)
from tests.support.servers.s3_servers import Moto, running
from tests.support.triggers import connect, zip_function
from tests.support.waiting import wait_until

pytestmark = pytest.mark.needs("moto_server")

MARK = "MARKEDxé"
"""Is in every key, item, attribute name and output. Its last letter makes escapes differ."""
SECRET = "MARKEDSECRET"
NUMBER = "73519046281735"
USER = "MARKEDUSER"
FUNCTION = """
import os
def handler(event, context):
    print(os.environ["PASSWORD"], event)
    raise ValueError(os.environ["PASSWORD"] + str(event))
"""
NODES = ["storage-az1-0", "storage-az2-0", "storage-az3-0"]
PROCESSES = ["admin-0", "router-0", *NODES]


def spellings(secret):
    """As it is, escaped, in hexadecimal, and in both kinds of base64 at each alignment."""
    data = secret if isinstance(secret, bytes) else secret.encode()
    found = {
        data,
        data.hex().encode(),
        data.hex().upper().encode(),
        repr(data)[2:-1].encode(),
        quote(data).encode(),
    }
    if isinstance(secret, str):
        found.add(json.dumps(secret)[1:-1].encode())
    for encode in (base64.b64encode, base64.urlsafe_b64encode):
        found |= {encode(data[at : at + (len(data) - at) // 3 * 3]) for at in range(3)}
    return found


def layers(data):
    """The bytes, and all that is packed inside them."""
    yield data
    if zipfile.is_zipfile(io.BytesIO(data)):
        with zipfile.ZipFile(io.BytesIO(data)) as archive:
            for name in archive.namelist():
                yield from layers(archive.read(name))
    else:
        with contextlib.suppress(zlib.error):
            yield from layers(zlib.decompress(data, zlib.MAX_WBITS | 32))  # zlib or gzip


def leaks(data, secrets):
    everything = list(layers(data))
    return {
        each for each in secrets if any(s in layer for s in spellings(each) for layer in everything)
    }


class Scene:
    """The cluster, its secrets, and the bundles that are made of it."""

    def __init__(self, cluster, store, folder):
        self.cluster, self.store, self.folder = cluster, store, folder
        self.operator = Operator(cluster)
        self.root = self.operator.root
        self.db = self.operator.client("dynamodb", self.root)
        self.secrets = {
            MARK,
            MARK[:-1],
            SECRET,
            USER,
            NUMBER,
            "MARKED-VALUE",
            store.key_id,
            store.secret,
        }
        self.secrets |= {
            self.root.key_id,
            *(cluster.data_dir / "master.key").read_text().split()[-1:],
        }
        self.split_point = b""
        self._made = 0

    def user(self, *actions):
        iam, name = self.operator.client("iam", self.root), f"{USER}{len(self.secrets)}"
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName=SECRET, PolicyDocument=policy(*actions))
        made = iam.create_access_key(UserName=name)["AccessKey"]
        self.secrets |= {made["AccessKeyId"], made["SecretAccessKey"]}
        return KeyPair(made["AccessKeyId"], made["SecretAccessKey"])

    def bundle(self, *flags, code, key=None):
        """Make a bundle, search it, and return its files."""
        self._made += 1
        path = self.folder / f"bundle-{self._made}.zip"
        self.operator.run("doctor", f"--bundle={path}", *flags, key=key, code=code)
        assert stat.S_IMODE(path.stat().st_mode) == 0o600
        assert leaks(path.read_bytes(), self.secrets | self.operator.secrets) == set()
        with zipfile.ZipFile(path) as archive:
            return {
                name.partition("/")[2]: archive.read(name).decode() for name in archive.namelist()
            }


def refused(call, **members):
    with pytest.raises(ClientError):
        call(**members)


def fill_and_split(scene):
    db = scene.db
    db.create_table(**definition("orders", **STREAM))
    stream = settled(db, "orders")["LatestStreamArn"]
    keep_history(db, "orders")
    for batch in range(4):
        items = [
            {"pk": {"S": f"{MARK}{batch}-{n}"}, MARK: {"S": MARK * 100}, "n": {"N": NUMBER}}
            for n in range(25)
        ]
        db.batch_write_item(
            RequestItems={"orders": [{"PutRequest": {"Item": each}} for each in items]}
        )
    scene.operator.run("split", "--wait", "orders")
    _, upper = json.loads(scene.operator.run("partitions", "--json", "orders"))
    scene.split_point = bytes.fromhex(upper["start"])
    scene.secrets.add(scene.split_point)

    def is_hot():
        for _ in range(100):
            db.get_item(TableName="orders", Key={"pk": {"S": f"{MARK}0-0"}})
        return MARK[:-1] in scene.operator.run("top", "--once")

    wait_until(is_hot, 60, "a hot key")
    return stream


def fail_a_function(scene, stream):
    document = {"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}, "Action": "sts:AssumeRole"}
    ]}  # fmt: skip
    iam = scene.operator.client("iam", scene.root)
    iam.create_role(RoleName="functions", AssumeRolePolicyDocument=json.dumps(document))
    iam.put_role_policy(RoleName="functions", PolicyName="all", PolicyDocument=policy("*"))
    functions = scene.operator.client("lambda", scene.root)
    zip_function(functions, FUNCTION, Environment={"Variables": {"PASSWORD": SECRET}})
    connect(functions, stream, MaximumRetryAttempts=0)


def fail_an_import(scene):
    lines = [
        {"Item": {"pk": {"N": NUMBER}, MARK: {"S": MARK}}},
        {"Item": {"pk": {"S": MARK}, "n": {"N": MARK}}},
    ]
    with scene.store.client() as s3:
        s3.put_object(Bucket="data", Key=f"in/{MARK}.json", Body="\n".join(map(json.dumps, lines)))
    scene.db.import_table(
        S3BucketSource={"S3Bucket": "data", "S3KeyPrefix": "in/"},
        InputFormat="DYNAMODB_JSON",
        TableCreationParameters=definition("imported"),
    )


def lock_a_table(scene):
    kms = scene.operator.client("kms", scene.root)
    key = kms.create_key(Description=SECRET)["KeyMetadata"]["KeyId"]
    create(scene.db, "locked", under(key))
    kms.disable_key(KeyId=key)
    settled(scene.db, "locked", INACCESSIBLE)


def make_refused_requests(scene):
    key = {"pk": {"S": MARK}}
    refused(scene.db.put_item, TableName="orders", Item=key | {"n": {"N": MARK}})
    refused(
        scene.db.delete_item,
        TableName="orders",
        Key=key,
        ConditionExpression=f"attribute_exists({SECRET})",
    )
    refused(scene.db.execute_statement, Statement=f"SELECT {MARK} FROM")
    for caller in (scene.user("kms:ListKeys"), KeyPair(f"AKIA{SECRET}0000", SECRET)):
        refused(scene.operator.client("dynamodb", caller).get_item, TableName="orders", Key=key)


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bundle")
    certs = folder / "certs"
    assert command(["certs", "create", str(certs)]) == 0
    (token_file := folder / "token").write_text(SECRET)
    with (
        running(Moto(folder / "s3")) as store,
        pytest.MonkeyPatch.context() as patch,
        running_runner() as runner,
    ):
        for bucket in ("backups", "data"):
            store.make_bucket(bucket)
        host = store.endpoint.removeprefix("http://")  # these services are never called
        variables = {"OTEL_EXPORTER_OTLP_HEADERS": f"token={SECRET}", "UNRELATED": SECRET}
        patch.setattr(
            LocalCluster, "environment", LocalCluster.environment | store.environment | variables
        )
        flags = (
            "--auth=enforce", f"--cluster-tls={certs}", "--no-restart", "--function-code=on",
            f"--function-runner={runner.socket}",
            "--backup-store=s3://backups/cluster", "--slow-request-ms=1", f"--vault-token-file={token_file}",
            f"--vault-transit=http://{host}/v1/{SECRET}", f"--alarm-topics=ops=http://u:{SECRET}@{host}/{SECRET}",
        )  # fmt: skip
        with running_cluster(folder / "data", *flags) as cluster:
            scene = Scene(cluster, store, folder)
            fail_an_import(scene)
            fail_a_function(scene, fill_and_split(scene))
            lock_a_table(scene)
            make_refused_requests(scene)
            for line in ("import error", "import failed", "a trigger has given up records"):
                wait_until(lambda line=line: line in cluster.log_path.read_text(), 60, line)
            yield scene


def lines_of(text):
    return [json.loads(line) for line in text.splitlines()]


def missing(files):
    return files["README.txt"].partition("Missing\n=======\n")[2].partition("\n\n")[0].splitlines()


def test_the_log_itself_has_no_key_item_or_secret(scene):
    log = scene.cluster.log_path.read_text().replace(f"in/{MARK}.json", "the name of an object")
    data = {MARK[:-1], NUMBER, SECRET, "MARKED-VALUE", scene.split_point, scene.store.secret}
    assert leaks(log.encode(), data | scene.operator.secrets) == set()


def test_the_search_finds_planted_leaks(scene):
    assert MARK[:-1] in leaks(scene.cluster.log_path.read_bytes(), scene.secrets)
    # The scene has a locked table, so the cluster is not healthy.
    assert scene.split_point in leaks(
        scene.operator.run("status", "--json", code=3).encode(), scene.secrets
    )
    data = MARK.encode()
    encoded = [base64.b64encode(b"x" * at + data + b"yy") for at in range(3)]
    for planted in (
        data,
        data.hex().encode(),
        json.dumps(MARK).encode(),
        gzip.compress(data * 9),
        *encoded,
    ):
        with zipfile.ZipFile(buffer := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("file", planted)
        assert leaks(buffer.getvalue(), {MARK, SECRET}) == {MARK}


def test_a_bundle_is_useful_and_has_no_secret_key_or_item(scene):
    files = scene.bundle("--timeout=60", code=0)
    assert missing(files) == ["Nothing."]
    assert all(f"  {name}\n" in files["README.txt"] for name in files if name != "README.txt")
    versions = json.loads(files["versions.json"])["processes"]
    assert {name: each["quorate"] for name, each in versions.items()} == dict.fromkeys(
        PROCESSES, RELEASE
    )

    status = json.loads(files["status.json"])
    assert (status["access"]["mode"], status["encryption"]["is_on"]) == ("enforce", True)
    assert "locked" in {table["name"] for table in status["tables"]}
    assert status["encryption"]["troubles"]
    orders = [
        each for each in lines_of(files["partitions.jsonl"]) if each["table_name"] == "orders"
    ]
    assert [len(each["replicas"]) for each in orders] == [3, 3]
    checks = {each["check"]: each for each in json.loads(files["findings.json"])}
    (unprotected,) = checks["deletion-protection"]["findings"]
    assert unprotected["advice"]
    assert "orders" in unprotected["detail"]
    slow = json.loads(files["slow-requests.json"])["requests"]
    assert any(each["tables"] == ["orders"] and each["spent"] for each in slow)

    log = {line["message"]: line for line in lines_of(files["processes/admin-0/log.jsonl"])}
    assert log["import failed"]["code"] == "ItemValidationError"
    assert log["import error"]["error"] == "…"
    assert log["partition split"]["table"] == "orders"
    assert log["a table is locked because its KMS key cannot be used"]["table"] == "locked"
    settings = json.loads(files["processes/admin-0/settings.json"])
    assert settings["changed"]["--backup-store"] == "s3://backups/cluster"
    assert settings["changed"]["--alarm-topics"] == "(given)"
    assert settings["variables"]["AWS_ENDPOINT_URL_S3"] == scene.store.endpoint
    assert "quorate_router_auth_refusals_total{" in files["processes/router-0/metrics.txt"]
    assert "thread raft-log\n" in files[f"processes/{NODES[0]}/stacks.txt"]
    assert " admin.control.lease:" in files["processes/admin-0/stacks.txt"]
    # The allow lists keep up with the code: no label is unnamed, and each of our messages is whole.
    assert "allow list" not in files["README.txt"]
    for name in PROCESSES:
        ours = [
            e
            for e in lines_of(files[f"processes/{name}/log.jsonl"])
            if e["logger"].startswith(PACKAGES)
        ]
        assert ours
        assert [each for each in ours if "…" in each["message"]] == []


def test_it_needs_its_permission_leaves_out_what_others_guard_and_is_audited(scene):
    path, reader = scene.folder / "refused.zip", scene.user("quorate:ClusterStatus")
    assert "quorate:CollectBundle" in scene.operator.run(
        "doctor", f"--bundle={path}", key=reader, code=1
    )
    assert not path.exists()
    files = scene.bundle("--timeout=60", code=3, key=scene.user("quorate:CollectBundle"))
    needed = [line.rpartition(":")[2] for line in missing(files)]
    assert needed == ["ClusterStatus", "SlowRequests", "Diagnose"]
    assert {name for name in files if "/" not in name} == {"README.txt", "versions.json"}

    def events():
        found = lines_of(scene.operator.run("audit", "--json", "--event", "CollectBundle"))
        found = [each for each in found if USER in each["userIdentity"].get("arn", "")]
        return len(found) == 2 and found

    assert [
        ("errorCode" in each, each["readOnly"]) for each in wait_until(events, 30, "the events")
    ] == [
        (True, True),
        (False, True),
    ]


def test_it_works_without_a_majority_while_a_node_hangs(scene):
    def lacks_only_these_two():
        """On a crowded machine another process may miss the short timeout too."""
        files = scene.bundle("--timeout=3", code=3)
        print(lacking := missing(files))
        return [line.partition(":")[0] for line in lacking] == NODES[:2] and files

    scene.cluster.kill(NODES[0])
    scene.cluster.pause(NODES[1])
    try:
        files = wait_until(lacks_only_these_two, 120, "a bundle of all other processes")
    finally:
        scene.cluster.kill(NODES[1])
    assert "NOT healthy" in files["README.txt"]
    assert list(json.loads(files["versions.json"])["processes"]) == [
        "admin-0",
        "router-0",
        NODES[2],
    ]
    roles = {
        replica["role"]
        for each in lines_of(files["partitions.jsonl"])
        for replica in each["replicas"]
    }
    assert "unreachable" in roles


def test_it_works_without_a_majority_and_without_an_admin(scene):
    for name in (*NODES[:2], "admin-0"):
        scene.cluster.kill(name)
    files = scene.bundle("--timeout=60", code=3)
    assert "asked directly" in files["README.txt"]
    lacking = [line.partition(":")[0] for line in missing(files)]
    assert lacking == [*NODES[:2], "any admin", "status, partitions and jobs"]
    assert "quorate_storagenode_raft_term{" in files[f"processes/{NODES[2]}/metrics.txt"]
    assert json.loads(files["slow-requests.json"])["requests"]
    assert "catalog loaded" in files["processes/router-0/log.jsonl"]

    scene.cluster.kill(NODES[2])
    path = scene.folder / "nothing.zip"
    assert "no bundle was written" in scene.operator.run("doctor", f"--bundle={path}", code=1)
    assert not [each for each in scene.folder.iterdir() if "nothing" in each.name]
