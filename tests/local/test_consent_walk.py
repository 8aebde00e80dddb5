"""Walks all commands, and holds each to the rule of consent. A new command fails here until `COMMANDS` has it.

A command that can destroy or overwrite is not taken at its word. It is run without a terminal against a real
database, where it must refuse and change nothing, or it names the test that shows the same.
"""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import pytest

from cli.main import main
from runtime.access.secret_cipher import MasterKey
from runtime.process.all_settings import SETTINGS
from runtime.settings.flags import FlagParser, environment_name, is_consenting
from tests.conformance.tables import create_request
from tests.local.advice.past import running_past
from tests.local.applying.templates import template
from tests.local.rewinding.past.served import Served
from tests.support.commands import all_parsers
from tests.support.enforcing import ROOT_KEY

ROOT = Path(__file__).parents[2]
MASTER_KEY = "o" * 44


@dataclass(frozen=True)
class Kind:
    """What a command can do.

    Attributes:
        destroys: Whether it can destroy or overwrite.
        flag: The flag that names the loss. Without one, the command checks a proof, or is named for the loss.
        slip: Arguments with which it would destroy something here, if it did not refuse.
        says: What it then says, unless that is the flag.
        shown_by: Instead, the test below `tests/` that shows the refusal.
    """

    destroys: bool = False
    flag: str = ""
    slip: str = ""
    says: str = ""
    shown_by: str = ""


READS, WRITES_WITHOUT_LOSS, RUNS_PROCESSES, NAMED_FOR_ITS_LOSS = Kind(), Kind(), Kind(), Kind(True)


def under_flag(flag, slip="", *, shown_by=""):
    return Kind(True, flag, slip, flag, shown_by)


def under_proof(slip="", says="", *, shown_by=""):
    return Kind(True, "", slip, says, shown_by)


def each_of(kind, names):
    return dict.fromkeys(names.split(", "), kind)


SIDES = "--from {http} --to {http}"
ENDPOINT = "--endpoint-url {http}"
COMMANDS = {
    **each_of(
        READS,
        "advise, audit, auth, auth status, auth token, certs, certs show, console, doctor, items, items jobs, "
        "quota, quota list, "
        "jobs, partitions, regions, regions compare, regions list, slow-requests, sql, status, top, triggers, "
        "usage, wait",
    ),
    **each_of(
        WRITES_WITHOUT_LOSS,
        "auth add-master-key, auth mode, auth new-master-key, backup, balancing, bench, certs add-ca, "
        "certs create, certs renew, drain, items count, new-identity, regions add, "
        "quota set, scrub, split, undrain",
    ),
    **each_of(RUNS_PROCESSES, "admin, down, function-runner, local, router, storagenode, up"),
    **each_of(
        NAMED_FOR_ITS_LOSS,
        "quota remove, "
        "auth reset-root-key, regions abandon-changes, regions accept-loss, regions replace, regions take-over",
    ),
    "apply": under_flag("--replace", "{folder}/other-keys.json --yes --to {http}"),
    "auth rotate-master-key": under_flag(
        "--to-key",
        shown_by="local/encryption/test_removing_keys.py::test_another_clusters_key_is_adopted_only_by_its_id",
    ),
    "backups": under_flag(
        "--max-items",
        shown_by="local/backups/test_cluster_backups.py::test_the_last_backup_of_a_deleted_table_goes_only_with_its_number_of_items",
    ),
    "compare": under_flag("--max-items", f"{{empty}}={{table}} --repair --yes --lag=0 {SIDES}"),
    "copy": under_flag("--into-existing", f"{{other}}={{table}} {SIDES}"),
    "encryption": under_flag(
        "--yes",
        shown_by="local/encryption/test_key_conversion.py::test_allowing_scans_needs_consent_and_a_table",
    ),
    "erase": under_flag("--max-items", "{table} --partition-key a --yes"),
    "history": under_flag(
        "--put-back", shown_by="local/test_consent_walk.py::test_no_variable_gives_consent"
    ),
    "items delete": under_flag("--yes", f"{{table}} --all-items {ENDPOINT}"),
    "items forget": under_flag("--yes", f"{{other}} job {ENDPOINT}"),
    "items update": under_flag(
        "--yes", f"{{table}} --all-items --update-expression=REMOVE\tv {ENDPOINT}"
    ),
    "recover": under_flag(
        "--lost",
        shown_by="unit/admin/moves/test_recovery_plan.py::test_yes_gives_up_only_disks_that_are_named",
    ),
    "regions remove": under_flag(
        "--force",
        shown_by="unit/admin/regions/test_regions.py::test_a_region_that_is_gone_for_good_is_let_go",
    ),
    "regions repair": under_flag(
        "--admit-old-items",
        shown_by="simulation/regions/test_absence.py::"
        "test_two_old_copies_bring_no_deleted_item_to_a_region_that_was_never_restored",
    ),
    "replace-store": under_flag(
        "--give-up-backups",
        shown_by="local/backups/test_store_identity.py::"
        "test_a_replaced_store_takes_a_flag_for_what_it_lacks_and_the_former_one_stays_whole",
    ),
    "rewind": under_flag("--yes", f"{{table}} --to {{before}} {ENDPOINT}"),
    "seed": under_proof("{folder}/{table}.json --to {http}", "already has"),
    "auth new-root-key": under_proof("{folder}/master.key", "exists already"),
    "auth remove-master-key": under_proof("{folder}/master.key {key_id}", "still uses"),
    "certs drop-ca": under_proof("{folder}/certs", "the old CA issued"),
    "decommission": under_proof("local", "add a storage node first"),
    "parquet": under_proof("{table} --out {folder}", "exists"),
    "restore": under_proof("--table {other} --to {table} --latest", "another name"),
    "switch": under_proof(f"{{empty}}={{table}} --writers-stopped {SIDES}", "no follower fills"),
}
HAVE_DRY_RUN = "apply, compare, copy, erase, history, items delete, items update, restore, rewind, seed, switch"
UNANNOUNCED = ("auth remove-master-key", "parquet", "scrub")
"""These call an admin, but write only files, or repair as the cluster does by itself."""
LOSS_IN_A_FLAG = re.compile(
    r"--(.*-)?(force|delete|prune|discard|drop|lost|loss|overwrite|unchecked)(-.*)?"
)


@pytest.fixture(scope="module")
def parsers():
    return {each.prog.removeprefix("quorate "): each for each in list(all_parsers())[1:]}


def test_every_command_is_classified_and_has_the_guards_of_its_class(parsers):
    assert parsers.keys() == COMMANDS.keys()
    for name, kind in COMMANDS.items():
        parser = parsers[name]
        flags = parser._option_string_actions
        if kind.flag:
            assert is_consenting(flags[kind.flag]), name
        if kind.destroys and kind is not NAMED_FOR_ITS_LOSS:
            assert kind.slip or kind.shown_by, name
        if kind.shown_by:
            file, test = kind.shown_by.split("::")
            assert f"def {test}(" in (ROOT / "tests" / file).read_text(), name
        if name in HAVE_DRY_RUN.split(", "):
            assert "--dry-run" in flags, name
        if kind is READS:
            assert not parser.get_default("changes_cluster"), name
        elif "--admin" in flags and "--endpoint-url" not in flags and name not in UNANNOUNCED:
            assert parser.get_default("changes_cluster"), name
        for flag in filter(LOSS_IN_A_FLAG.fullmatch, flags):
            assert is_consenting(flags[flag]), f"{name} {flag}: use add_consent"


def test_no_variable_gives_consent(parsers, capsys):
    settings = {each.variable for each in SETTINGS if not each.is_consent}
    for name, parser in parsers.items():
        for action in filter(is_consenting, parser._actions):
            flag = action.option_strings[0]
            variable = f"QUORATE_{flag[2:].upper().replace('-', '_')}"
            assert environment_name(action) is None, (name, flag)
            # A container has its process's variables, with which the command could never run.
            assert COMMANDS[name] is RUNS_PROCESSES or variable not in settings, (name, flag)
            alone = FlagParser(environment={variable: "1"})
            alone._add_action(action)
            with pytest.raises(SystemExit, match="2"):
                alone.parse_args([])
            assert f"{variable} cannot stand for {flag}" in capsys.readouterr().err


def test_only_the_rule_asks_questions():
    asking = re.compile(r"\binput\(|stdin\.readline\(|\[y/N\]")
    found = [file for file in (ROOT / "cli").rglob("*.py") if asking.search(file.read_text())]
    assert found == [ROOT / "cli" / "base" / "consent.py"]


class Scene:
    """A database and a folder with something to lose."""

    def __init__(self, server, folder):
        server.reach_the_present()
        self.served, self.folder = Served(server), folder
        client = self.client = self.served.dynamodb
        table, other = self.served.table(), self.served.table()
        client.create_table(**create_request("empty", "S"))
        before = self.served.past().moment([table]).at_ms / 1000
        for name in (table, other):
            client.put_item(TableName=name, Item={"pk": {"S": "a"}, "v": {"S": name}})
        job = f"items update {other} --all-items --update-expression=REMOVE\tw --job=job --yes"
        assert main([*job.split(" "), "--endpoint-url", server.http]) == 0
        (folder / "other-keys.json").write_text(json.dumps(template(name=table, key=["id"])))
        (folder / f"{table}.json").write_text(json.dumps(template(name=table)))
        assert main(["certs", "create", f"{folder}/certs"]) == 0
        assert main(["certs", "add-ca", f"{folder}/certs"]) == 0
        (folder / "master.key").write_text(f"{MASTER_KEY}\n{'n' * 44}\n")
        self.words = {
            "http": server.http, "folder": folder, "table": table, "other": other, "empty": "empty",
            "before": f"{before:.3f}", "key_id": MasterKey.from_text(MASTER_KEY).key_id,
        }  # fmt: skip

    def state(self):
        names = self.client.list_tables()["TableNames"]
        items = {
            name: self.client.scan(TableName=name, ConsistentRead=True)["Items"] for name in names
        }
        return items, {file: file.read_bytes() for file in self.folder.rglob("*") if file.is_file()}


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with (
        running_past(
            tmp_path_factory.mktemp("server"), "--master-key", MASTER_KEY, days=0
        ) as server,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("QUORATE_ADMIN", server.admin_address)
        patch.setenv("AWS_ACCESS_KEY_ID", ROOT_KEY.access_key)
        patch.setenv("AWS_SECRET_ACCESS_KEY", ROOT_KEY.secret_key)
        patch.setenv("XDG_STATE_HOME", str(server.folder))
        made = Scene(server, tmp_path_factory.mktemp("files"))
        yield made
        made.client.close()


@pytest.mark.parametrize("name", [name for name, kind in COMMANDS.items() if kind.slip])
def test_without_a_terminal_a_slip_is_refused(scene, capsys, name):
    kind, before = COMMANDS[name], scene.state()
    code = main([*name.split(), *kind.slip.format(**scene.words).split(" ")])
    said = "".join(capsys.readouterr())
    # A rewind's preview succeeds if the rewind would.
    assert code in ((0,) if name == "rewind" else (1, 3, 4)), said
    assert kind.says in said
    assert scene.state() == before
