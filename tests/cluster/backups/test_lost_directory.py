"""The manual's page on `quorate up`: back up, lose all that it does not say to keep, and restore."""

import shlex
import shutil
import subprocess
import sys
from contextlib import closing

import pytest

from tests.cluster.harness import ROOT, running_cluster
from tests.cluster.switching_on import ITEM, STRANGER, TABLE, Operator, policy
from tests.docs.examples import blocks_of, commands_of
from tests.support.keyed_tables import under

PAGE = ROOT / "docs/run/local-cluster.md"


def commands_with(text, kept):
    """Return the arguments of each command in the page's block that has a text, with `kept` for /mnt."""
    (block,) = (each for each in blocks_of(PAGE) if text in each.text)
    return [shlex.split(each.replace("/mnt", str(kept)))[1:] for each in commands_of(block)]


@pytest.mark.parametrize("auth", [(), ("--auth=enforce",)])
def test_an_empty_machine_gets_back_tables_users_and_kms_keys(tmp_path, auth):
    kept, data = tmp_path / "kept", tmp_path / "machine" / ".quorate"
    new_key, (_, *flags), backup = commands_with("quorate backup first", kept)
    subprocess.run([sys.executable, "-m", "admin", *new_key], cwd=ROOT, check=True)
    with running_cluster(data, *flags, *auth, "--storage-nodes=1") as cluster:
        operator = Operator(cluster)
        root = operator.root if auth else STRANGER
        with closing(operator.client("kms", root)) as kms:
            key = kms.create_key()["KeyMetadata"]["Arn"]
            sealed = kms.encrypt(KeyId=key, Plaintext=b"an attribute")["CiphertextBlob"]
        operator.create_table(root, SSESpecification=under(key))
        with closing(operator.client("iam", root)) as iam:
            iam.create_user(UserName="app")
            document = policy("dynamodb:GetItem", "kms:Decrypt")
            iam.put_user_policy(UserName="app", PolicyName="app", PolicyDocument=document)
        app = operator.new_key(root)
        operator.run(*backup)
    shutil.rmtree(data.parent)

    (_, *flags), restore = commands_with("quorate restore first", kept)
    with running_cluster(data, *flags, *auth, "--storage-nodes=1") as cluster:
        operator = Operator(cluster)
        operator.run(*restore)
        with closing(operator.client("sts", app)) as sts:
            assert sts.get_caller_identity()["Arn"].endswith("user/app")
        with closing(operator.client("dynamodb", app)) as tables:
            assert tables.get_item(TableName=TABLE, Key=ITEM)["Item"] == ITEM
        with closing(operator.client("kms", app)) as kms:
            assert kms.decrypt(CiphertextBlob=sealed)["Plaintext"] == b"an attribute"
