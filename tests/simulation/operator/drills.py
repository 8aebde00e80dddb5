"""What the product has promised of its backups, and the restores on new clusters that test each promise."""

from base64 import b64decode
from dataclasses import dataclass, field
from math import inf

from admin.control.cluster_backups.newest_access import NOT_IN_BACKUP, NOT_IN_STORE
from catalog.tables.encryption import MANAGED_ALIAS
from tests.simulation.operator.application import SECRET

MINUTE_S = 60.0
"""A table's backup has no write from later than this after its call."""


@dataclass
class Backup:
    """A backup that the operator has asked for.

    Attributes:
        store_prefix: The cluster that made it, as `--from` takes it.
        table: The name of its table; empty for a cluster backup.
        owed: By table, the keys of the writes that were acknowledged before it began.
        with_triggers: The tables that had triggers then.
        promised_at: When the product called it complete or verified; None while it has not.
        ends_at: It has no write that was sent after this.
    """

    backup_id: str
    store_prefix: str
    table: str
    begun_at: float
    owed: dict[str, set[str]]
    with_triggers: set[str] = field(default_factory=set)
    promised_at: float | None = None
    ends_at: float = inf


def restore(site, application, backup, *flags):
    """Restore a promised backup with the keys that are left, and check that it is whole."""
    world = site.world
    command = ["restore", "--from", backup.store_prefix, "--backup", backup.backup_id, *flags]
    copy = f"copy-{world.stats['table backups restored']}"  # an earlier one may come back with its cluster
    if backup.table:
        command += ["--table", backup.table, "--to", copy]
    result = site.quorate(*command, patience_s=90)
    if backup.table and "this cluster lacks its key" in result.errors:
        result = site.quorate(*command, "--kms-key", MANAGED_ALIAS, patience_s=90)
    if result.code:
        world.violate("not-restorable", (backup.backup_id, str(result)))
    world.stats["table backups restored" if backup.table else "cluster backups restored"] += 1
    until = min(backup.ends_at, backup.promised_at)
    if backup.table:
        _check_items(site, application.tables[backup.table], backup.owed[backup.table], copy, until)
    else:
        _check_tables(site, application, backup.owed, until)
        _check_all_but_tables(site, application, backup)


def restore_latest(site, application, prefix, promised, *, may_fail):
    """Restore all that the store has of a lost cluster. Exit code 0 means that no table with a backup stays out."""
    result = site.quorate("restore", "--from", prefix, "--latest", patience_s=90)
    site.world.stats[f"restores of the latest state with exit code {result.code}"] += 1
    # What came after the last backup is named, and was never promised.
    omissions = (result.shown or {}).get("omissions", ())
    reasons = {each["reason"] for each in omissions if not each["is_accepted"]}
    has_failed = result.code and not (
        reasons
        and reasons <= {NOT_IN_STORE, NOT_IN_BACKUP}
        and result.shown["status"] == "COMPLETED"
    )
    if has_failed and not may_fail:
        site.world.violate("not-restorable", ("latest", str(result)))
    live = {table.name for table in application.live_tables()}
    notes = (result.shown or {}).get("notes", ())
    passed_over = str([each for each in notes if "newer than the restored moment" in each])
    owed = {}
    for backup in promised:
        if backup.table and backup.table in passed_over:
            continue
        for name in live & backup.owed.keys():
            # A recovery may have lost writes since, and the newest state then lacks them too.
            kept = backup.owed[name] & application.tables[name].acknowledged.keys()
            owed[name] = owed.get(name, set()) | kept
    if not has_failed:
        _check_tables(site, application, owed)


def check_nobody_is_called(site, application):
    """Write to every restored table. Its triggers have come back disabled, so no consumer may hear of that."""
    application.expects_calls = False
    for name in site.tables().keys() & application.tables.keys():
        item = {"pk": {"S": f"{name}/drill"}}
        site.call("PutItem", TableName=name, Item=item)
    site.wait(1.0)


def _check_tables(site, application, owed, until=inf):
    if missing := owed.keys() - site.tables().keys():
        site.world.violate("table-left-out", sorted(missing))
    for name, keys in owed.items():
        _check_items(site, application.tables[name], keys, name, until)


def _check_items(site, table, owed, restored_name, until):
    found = site.keys_in(restored_name)
    if not owed <= found <= table.sent.keys():
        wrong = {
            "missing": sorted(owed - found),
            "never written": sorted(found - table.sent.keys()),
        }
        site.world.violate("not-whole", (restored_name, wrong))
    if later := found - table.sent_before(until):
        site.world.violate("moment-too-new", (restored_name, until, sorted(later)))


def _check_all_but_tables(site, application, backup):
    def decrypts():
        _, answer = site.attempt("KMS.Decrypt", CiphertextBlob=application.ciphertext)
        return b64decode(answer.get("Plaintext", "")).decode() == SECRET

    def has(operation, text, **members):
        return text in str(site.attempt(operation, **members)[1])

    def missing():
        triggers = site.quorate("triggers", is_logged=False).shown["triggers"]
        targets = {(each["table_name"], each["target"].split()[0]) for each in triggers}
        found = {
            "KMS key": decrypts(),
            "access key": has(
                "IAM.ListAccessKeys", application.access_key_id, UserName="application"
            ),
            "function": has("Lambda.GetFunctionConfiguration", SECRET, FunctionName="function"),
            "DAX cluster": has("DAX.DescribeClusters", "'cache'"),
        }
        for name in sorted(backup.with_triggers):
            found |= {
                f"{kind} on {name}": (name, kind) in targets for kind in application.consumers
            }
        return [what for what, is_there in found.items() if not is_there]

    site.until(missing, "not-brought-back")
