"""Who DAX's requests act as, and what AWS's clients for Go send.

`GoClient` stands in for aws-dax-go-v2. It follows `auth` and `daxAddress` in that client's `single.go`,
`sigv4Headers`, and `encodeScanQueryOptionalParams` with `translateSelect`.
"""

from contextlib import closing

import pytest

from quorate.client import Credentials
from services.dax.wire import answers
from services.dax.wire.cbor import decode_all, encode
from tests.local.permissions.harness import allow, document
from tests.support.dax import CLUSTER, BareClient, DaxRefusal, create_cluster
from tests.support.enforcing import ROOT_KEY, running_with_root_key
from tests.support.keyed_tables import KEY, create, under
from tests.support.ports import free_ports
from tests.support.triggers import refusal

PROJECTION, INDEX_NAME, SELECT, ALL_ATTRIBUTES = 0, 11, 15, 1
PK_IS_ONE = encode([1, [0, [18, "pk"], [17, 0]], ["one"]])
TEXT_IS_MARKED = encode([1, [0, [18, "text"], [17, 0]], ["MARKED-VALUE"]])
ONLY_TEXT = encode([1, [[18, "text"]]])
KEYS_BY_TEXT = {
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "text")
    ],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "bytext",
            "KeySchema": [{"AttributeName": "text", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
    ],
}


class GoClient(BareClient):
    def sign_in(self, key=ROOT_KEY):
        return super().sign_in(key, host="https://dax.amazonaws.com", agent="DaxGoClient-1.0.0")

    def query(self, condition, options):
        """Send a Query whose application has set no `Select`."""
        return self.call("Query", b"items", condition, options | {SELECT: ALL_ATTRIBUTES})


def serving(*flags):
    """Yield a server with a DAX cluster and the table `items` under a customer's key, and the cluster's port."""
    (port,) = free_ports(1)
    with running_with_root_key(f"--dax-ports={port}", *flags) as server:
        key = server.client("kms").create_key()["KeyMetadata"]["Arn"]
        create(server.client("dynamodb"), "items", under(key), **KEYS_BY_TEXT)
        create_cluster(server.client("dax"))
        yield server, port


@pytest.fixture(scope="module")
def as_callers():
    yield from serving()


@pytest.fixture(scope="module")
def as_role():
    yield from serving("--dax-acts-as=role")


def test_a_go_client_signs_in_with_the_right_secret_only(as_callers):
    with closing(GoClient(as_callers[1])) as client:
        assert client.sign_in().get("one") == ["MARKED-VALUE"]
        with pytest.raises(DaxRefusal, match="signature"):
            client.sign_in(Credentials(ROOT_KEY.access_key, "wrong")).get("one")


def test_a_go_client_queries_with_a_projection_and_an_index_of_keys(as_callers):
    with closing(GoClient(as_callers[1]).sign_in()) as client:
        projected = client.query(PK_IS_ONE, {PROJECTION: ONLY_TEXT})
        assert projected[answers.ITEMS] == [{0: "MARKED-VALUE"}]
        ((key, values),) = client.query(TEXT_IS_MARKED, {INDEX_NAME: b"bytext"})[answers.ITEMS]
        assert (key, decode_all(values)[1:]) == (b"one", ["MARKED-VALUE"])


def test_select_all_attributes_is_honoured_for_clients_other_than_go(as_callers):
    options = {INDEX_NAME: b"bytext", SELECT: ALL_ATTRIBUTES}
    with (
        closing(BareClient(as_callers[1]).sign_in()) as client,
        pytest.raises(DaxRefusal, match="ALL_ATTRIBUTES"),
    ):
        client.call("Query", b"items", TEXT_IS_MARKED, options)


@pytest.mark.parametrize(
    "call",
    [
        ("GetItem", b"items", b"one", None),
        ("BatchGetItem", {"items": [False, None, [b"one"]]}, None),
        ("Query", b"items", PK_IS_ONE, None),
        ("Scan", b"items", None),
        ("DeleteItem", b"items", b"absent", None),
    ],
    ids=lambda call: call[0],
)
def test_cached_reads_need_the_permission_on_the_tables_kms_key(as_callers, call):
    server, port = as_callers
    user = server.new_user(call[0], allow(["dax:*", "dynamodb:*"]))
    with closing(BareClient(port)) as client:
        client.sign_in().call(*call)
        with pytest.raises(DaxRefusal, match=r"KMS key access denied error.*kms:Decrypt"):
            client.sign_in(user).call(*call)


def test_the_clusters_role_stands_in_for_the_callers_permissions_on_tables(as_role):
    server, port = as_role
    iam, reader = server.client("iam"), server.new_user("reader", allow("dax:GetItem"))

    def trusting(service):
        principal = {"Service": f"{service}.amazonaws.com"}
        return document({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal})

    def permit(*actions):
        iam.put_role_policy(
            RoleName="dax", PolicyName="all", PolicyDocument=document(allow(actions))
        )

    def refused(*call):
        with pytest.raises(DaxRefusal) as raised:
            client.call(*call or ("GetItem", b"items", b"one", None))
        return str(raised.value)

    with closing(BareClient(port).sign_in(reader)) as client:
        assert "cannot assume its role" in refused()
        iam.create_role(RoleName="dax", AssumeRolePolicyDocument=trusting("lambda"))
        assert "cannot assume its role" in refused()
        iam.update_assume_role_policy(RoleName="dax", PolicyDocument=trusting("dax"))
        assert "assumed-role/dax/cache is not authorized to perform: dynamodb:GetItem" in refused()
        permit("dynamodb:*", "kms:Decrypt")
        assert client.get("one") == ["MARKED-VALUE"]
        assert "user/reader is not authorized to perform: dax:Scan" in refused(
            "Scan", b"items", None
        )
        permit("dynamodb:*")
        assert "kms:Decrypt" in refused(), "although the item is cached"
    direct = server.client("dynamodb", reader).get_item
    assert "dynamodb:GetItem" in refusal(direct, TableName="items", Key=KEY)


def test_creating_a_cluster_needs_pass_role_only_where_the_role_counts(as_role, as_callers):
    for (server, _), expected in ((as_role, "iam:PassRole"), (as_callers, "ClusterQuota")):
        control = server.client("dax", server.new_user("creator", allow("dax:*")))
        assert expected in refusal(control.create_cluster, ClusterName="second", **CLUSTER)
