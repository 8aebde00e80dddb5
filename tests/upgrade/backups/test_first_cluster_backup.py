"""The objects of a cluster backup that the first release wrote stay readable. Never write them anew."""

from dataclasses import replace
from pathlib import Path

from admin.control.cluster_backups.notes import table_notes
from admin.control.cluster_backups.stored import (
    CatalogCopy,
    ClusterManifest,
    PlannedTable,
    RestorePlan,
)
from catalog.backups.rows import Moment
from catalog.cluster_backups.identities import naming
from catalog.cluster_backups.settings import setting_names
from catalog.identities.directory import Directory
from catalog.identities.rows import User, secret_context
from catalog.json_rows import table_of_text, table_text
from catalog.regions import Replication, TableReplica
from runtime.access.secret_cipher import MasterKey, open_under
from runtime.archive.formats import decode_document
from runtime.cluster.catalog_view import CatalogView

FOLDER = Path(__file__).with_name("first_cluster_backup")


def read():
    manifest = decode_document((FOLDER / "manifest").read_bytes(), ClusterManifest, "manifest")
    data = (FOLDER / f"catalog-{manifest.row.at_us}").read_bytes()
    return manifest, decode_document(data, CatalogCopy, "catalog")


def test_settings_and_secrets_are_read():
    manifest, copy = read()
    assert set(manifest.backup_ids) == {each.backup_id for each in copy.tables}
    tables = [(table_of_text(each.table), each.attachments) for each in copy.tables]
    names = {table.name: setting_names(table, attached) for table, attached in tables}
    assert (len(names["orders"]), names["plain"]) == (7, ["auto scaling"])
    (key,), keyring = copy.identities.keys, copy.identities.keyring
    master = MasterKey.from_text("o" * 44)
    assert open_under(keyring, master, key.sealed_secret, secret_context(key)) == b"her secret"


def test_what_belongs_to_a_region_is_named():
    _, copy = read()
    replication = Replication("id", "us-east-1", (TableReplica("eu-west-1", "ACTIVE"),))
    source = table_text(replace(table_of_text(copy.tables[0].table), replication=replication))
    plan = RestorePlan((PlannedTable("copy", "", source, Moment(0), 0, ""),))
    assert list(table_notes(plan, Directory(CatalogView(), ""))) == [
        "Replicas in other regions (eu-west-1) are not joined. These tables stand alone here: copy."
    ]
    bob = User(id="B", name="bob", inline_policies={"p": '"arn:aws:dynamodb:us-east-1:0:table/x"'})
    saved = replace(copy.identities, users=(*copy.identities.users, bob))
    assert list(naming(saved, "us-east-1")) == ["user bob"]
