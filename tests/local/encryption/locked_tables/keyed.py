"""Shorthands for the table `items` under a KMS key, on the database of `quorate local` in the test's own loop."""

from admin.control.console.job_log import job_of
from runtime.cluster.key_gate import key_refusal
from runtime.process import waiting
from tests.local.backups.bucket_jobs import admin_of
from tests.local.database import HERE
from tests.support.keyed_tables import under


async def new_key(database, region=HERE):
    """Return a new key's ARN."""
    return (await database.call("KMS.CreateKey", region))["KeyMetadata"]["Arn"]


def encrypted(key):
    return {"SSESpecification": under(key)}


async def until(database, condition, region=HERE):
    """Wait until the catalog, as the router has it, meets a condition."""
    assert await database.router(region).catalog.wait_for(condition, 60)


async def switch(database, key, *, is_on, region=HERE):
    """Enable or disable the key of `items`, and wait until all processes have heard of it."""
    table_id = database.router(region).catalog.view.tables["items"].table_id
    await database.call("KMS.EnableKey" if is_on else "KMS.DisableKey", region, KeyId=key)
    await until(database, lambda view: is_on != bool(key_refusal(view, table_id)), region)
    processes = database._instance.regions[region]
    await processes._await_catalog_copies()
    node_keys = processes.storage._encryption._keys
    await waiting.until(lambda: is_on == (table_id in node_keys.readable_tables()))


def jobs_shown(database):
    """Return the progress of each kind of running job, as `quorate status` and the console show it."""
    view = admin_of(database).catalog.view
    return {row.kind: job_of(view, row, {}).progress for row in view.jobs.values()}
