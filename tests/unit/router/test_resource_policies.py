"""How resource policies are stored, reach routers, and go away."""

import asyncio
import json
from dataclasses import replace

from admin.control.tables.policy_reconciler import PolicyReconciler
from catalog.identities.rows import User
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import CATALOG_GROUP, TableRow
from catalog.stored_rows import named_range, row_key
from datamodel.policies.evaluation import Decision, evaluate
from datamodel.policies.principals import root_principal
from proto.wire.feed_messages import ReadFeed
from router.access.resource_policies import policy_of
from runtime.cluster.catalog import CatalogClient
from tests.unit.router.table_operations_harness import ARN, CREATE, run

ORDERS = {"ResourceArn": f"{ARN}orders"}
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}


def document(action="GetItem", principal="000000000000", sid=""):
    statement = {"Sid": sid, "Effect": "Allow", "Principal": {"AWS": principal}}
    return json.dumps({"Statement": {**statement, "Action": f"dynamodb:{action}", "Resource": "*"}})


async def create(router, **members):
    await router.ok("CreateTable", TableName="orders", **CREATE, **members)
    return router.catalog.view.tables["orders"]


def test_a_router_that_looks_a_new_table_up_learns_its_policy_first():
    async def scenario(router):
        table = await create(router, ResourcePolicy=document())
        lagging = CatalogClient(router.cluster)  # it does not follow the feed
        seen = []
        lagging.watch(TableRow, lambda *_: seen.append(policy_of(lagging.view, table.table_id)))
        await lagging.refresh_table("orders")
        assert [policy.text for policy in seen] == [document()]

    run(scenario)


def test_the_feed_has_the_policy_before_its_table():
    async def scenario(router):
        table = await create(router, ResourcePolicy=document())
        page = await router.cluster.request(ReadFeed(0, CATALOG_GROUP, 0, 100, 0), 1)
        keys = [record.key for record in page.records]
        assert keys.index(row_key(ResourcePolicyRow(table.table_id, ""))) < keys.index(
            row_key(table)
        )

    run(scenario)


def test_a_load_reads_policies_after_tables():
    assert named_range(TableRow) < named_range(ResourcePolicyRow)


def test_one_of_several_conditional_puts_wins_and_revisions_never_repeat():
    async def scenario(router):
        await create(router)
        revisions = ["NO_POLICY"]
        for turn in "ab":
            expected = {**ORDERS, "ExpectedRevisionId": revisions[-1]}
            answers = await asyncio.gather(
                *(
                    router.call("PutResourcePolicy", Policy=document(sid=turn + n), **expected)
                    for n in "1234"
                )
            )
            (won,) = [body["RevisionId"] for status, body in answers if status == 200]
            revisions.append(won)
        text = (await router.ok("GetResourcePolicy", **ORDERS))["Policy"]
        assert await router.ok("PutResourcePolicy", Policy=f" {text}", **ORDERS) == {
            "RevisionId": won
        }
        assert await router.ok("DeleteResourcePolicy", **ORDERS) == {"RevisionId": won}
        again = await router.ok("PutResourcePolicy", Policy=text, **ORDERS)
        assert revisions[1] < revisions[2] < again["RevisionId"]

    run(scenario)


def test_a_late_read_does_not_bring_a_deleted_policy_back():
    async def scenario(router):
        table = await create(router, ResourcePolicy=document())
        view = router.catalog.view
        (old,) = view.rows(ResourcePolicyRow).values()
        await router.ok("DeleteResourcePolicy", **ORDERS)
        view.apply(row_key(old), old)
        assert policy_of(view, table.table_id) is None

    run(scenario)


def test_the_same_document_binds_a_recreated_user_anew():
    async def scenario(router):
        user = User(id="AIDA1", name="ada", version=1)
        router.cluster.put(user)
        text = document(principal="arn:aws:iam::000000000000:user/ada")
        await create(router, ResourcePolicy=text)
        router.cluster.remove(user)
        router.cluster.put(User(id="AIDA2", name="ada", version=1))
        shown = await router.ok("GetResourcePolicy", **ORDERS)
        assert json.loads(shown["Policy"]) == json.loads(document(principal="AIDA1"))
        await router.ok("PutResourcePolicy", Policy=text, **ORDERS)
        assert (await router.ok("GetResourcePolicy", **ORDERS))["Policy"] == text.replace(" ", "")

    run(scenario)


def test_each_policy_stays_as_long_as_its_table_or_stream():
    async def scenario(router):
        table = await create(router, ResourcePolicy=document(), StreamSpecification=STREAM)
        (stream,) = router.catalog.view.streams.values()
        arn = f"{ARN}orders/stream/{stream.label}"
        _, _, message = await router.fails("PutResourcePolicy", ResourceArn=arn, Policy=document())
        assert message.endswith('The following action names are invalid: "dynamodb:GetItem"')
        await router.ok("PutResourcePolicy", ResourceArn=arn, Policy=document("GetRecords"))

        async def labels_after_a_pass():
            # It knows the policies, and not yet their resources.
            admin = CatalogClient(router.cluster)
            for row in await admin.fetch_all(ResourcePolicyRow):
                await admin.fetch_row(row_key(row))
            await PolicyReconciler(admin).reconcile()
            return [row.stream_label for row in await admin.fetch_all(ResourcePolicyRow)]

        assert await labels_after_a_pass() == ["", stream.label]
        router.cluster.put(replace(table, table_id=table.table_id + 1))
        assert await labels_after_a_pass() == [stream.label]
        router.cluster.remove(stream)
        assert await labels_after_a_pass() == []

    run(scenario)


def test_a_stored_document_that_cannot_be_read_denies_everything():
    policy = ResourcePolicyRow(1, "orders", document='{"Version": "2030-01-01"}').policy
    decision = evaluate(
        root_principal("0" * 12), "dynamodb:GetItem", f"{ARN}orders", {}.get, policy
    )
    assert decision is Decision.RESOURCE_DENIES


def test_a_policy_is_answered_without_the_blanks_between_its_parts():
    async def scenario(router):
        policy = json.loads(document())
        policy["Statement"]["Condition"] = {"StringEquals": {"aws:UserAgent": 'a " b \\'}}
        await create(router, ResourcePolicy=json.dumps(policy, indent="\t"))
        shown = await router.ok("GetResourcePolicy", **ORDERS)
        assert shown["Policy"] == json.dumps(policy, separators=(",", ":"))

    run(scenario)
