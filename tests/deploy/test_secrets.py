"""The service `secrets`, and the image's wrapper that turns its files into settings."""

import argparse
import contextlib
import json
import os
import shutil
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from deployment_secrets.authority import Authority
from deployment_secrets.command import exports, reminder
from deployment_secrets.kubernetes import KubernetesSecrets
from deployment_secrets.store import Refused
from deployment_secrets.volumes import Volumes

from cli.diagnosing.parser import add_doctor
from cli.main import main as quorate
from runtime.process.key_files import read_access_key
from tests.support.secured import Access

WRAPPER = Path(__file__).resolve().parents[2] / "deploy" / "image" / "quorate"
BUNDLES = ("storagenode", "router", "admin", "endpoint", "operator")
NOW = datetime.now(UTC)


@pytest.fixture
def store(tmp_path, monkeypatch):
    """Empty volumes. `quorate` runs in this process, which saves its starts."""
    real = subprocess.call

    def call(command, cwd, stdout, env):
        with contextlib.chdir(cwd):
            return (
                quorate(command[1:])
                if command[0] == "quorate"
                else real(command, stdout=stdout, env=env)
            )

    monkeypatch.setattr(subprocess, "call", call)
    for name in (*BUNDLES, "authority", "disks/1", "disks/2"):
        (tmp_path / name).mkdir(parents=True)
    return Volumes(tmp_path, tmp_path / "disks")


@pytest.fixture
def authority(store):
    made = Authority(store, {"": "router"}, "secrets save")
    made.maintain(NOW)
    return made


def changed(before, after):
    return {path for path in before | after if before.get(path) != after.get(path)}


def test_a_new_cluster_is_closed_and_each_role_gets_only_its_share(authority, store):
    assert authority.files()["stage"] == "require"
    assert {name: set(store.read(name)) - {"ca.crt", "tls.crt", "tls.key"} for name in BUNDLES} == {
        "storagenode": {"stage", "master.key"},
        "router": {"stage", "master.key", "backup-hold"},
        "admin": {"stage", "master.key", "backup-hold"},
        "endpoint": set(),
        "operator": {"root.key"},
    }
    assert len({store.read(name)["tls.key"] for name in BUNDLES}) == len(BUNDLES)


def test_regions_get_a_certificate_of_the_stretch_cluster_and_none_of_its_keys(store, tmp_path):
    shares = ("storagenode", "admin", "operator", "regions")
    for name in (
        *(f"a/{each}" for each in (*BUNDLES, "region")),
        *(f"stretch/{s}" for s in shares),
    ):
        (tmp_path / name).mkdir(parents=True)
    authority = Authority(store, {"a": "router"}, has_stretch=True)
    authority.maintain(NOW)
    own, stretched, given = map(store.read, ("a/admin", "stretch/admin", "stretch/regions"))
    assert changed(own, stretched) == {"ca.crt", "tls.crt", "tls.key", "master.key"}
    assert (set(given), given["ca.crt"]) == ({"ca.crt", "tls.crt", "tls.key"}, stretched["ca.crt"])
    authority.maintain(NOW + timedelta(310))
    assert changed(given, store.read("stretch/regions")) == {"tls.crt", "tls.key"}


def test_data_without_secrets_gets_those_of_a_closed_cluster(store, tmp_path):
    (tmp_path / "disks/2/node.json").touch()
    authority = Authority(store, {"": "router"})
    with pytest.raises(Refused, match="quorate-secrets create require"):
        authority.maintain(NOW)
    authority.create(may_have_data=True)
    assert store.read("storagenode")["stage"] == "require"


@pytest.mark.parametrize("stage", ["plain", "allow", "prefer"])
def test_a_lower_stage_is_never_handed_out_and_its_keys_are_kept(authority, store, tmp_path, stage):
    closed = json.loads(saved_copy(authority))
    store.write("authority", {"files.json": (copy := json.dumps(closed | {"stage": stage}))})
    with pytest.raises(Refused, match=f"the stage is {stage}.*stage require"):
        authority.maintain(NOW)
    authority.raise_stage()
    assert authority.files() == closed
    empty(tmp_path, "authority", *BUNDLES)
    authority.load(copy)
    assert (authority.files(), store.read("router")["stage"]) == (closed, "require")


def test_a_later_start_repairs_bundles_and_adds_hosts(authority, store, tmp_path):
    before = authority.files()
    (tmp_path / "router/master.key").unlink()
    Authority(store, {"": "router,db.example.com"}).maintain(NOW)
    assert changed(before, authority.files()) == {
        "certs/endpoint/tls.crt",
        "certs/endpoint/tls.key",
    }
    assert store.read("router")["master.key"] == before["master.key"]


def test_certificates_are_renewed_in_time_but_not_while_the_ca_is_replaced(authority, store):
    before = store.read("router")
    authority.maintain(NOW + timedelta(300))
    assert store.read("router") == before
    authority.maintain(NOW + timedelta(310))
    renewed = store.read("router")
    assert changed(before, renewed) == {"tls.crt", "tls.key"}
    authority.run(["quorate", "certs", "add-ca", "certs"], os.environ)
    authority.maintain(NOW + timedelta(310))
    assert changed(renewed, store.read("router")) == {"ca.crt"}


@pytest.mark.parametrize(
    "script", ["rm master.key", ": >root.key", "echo x >stage", "echo x >master.key; false"]
)
def test_a_bad_command_changes_nothing(authority, script):
    before = authority.files()
    with pytest.raises(Refused):
        authority.run(["sh", "-c", script], os.environ)
    assert authority.files() == before


def test_a_command_can_call_an_admin_as_the_operator(authority, capfd):
    def variables(**given):
        script = 'echo "$QUORATE_ROOT_KEY_FILE $QUORATE_CLUSTER_TLS"'
        capfd.readouterr()
        authority.run(["sh", "-c", script], {"PATH": os.defpath, **given})
        return capfd.readouterr().out.split()

    assert variables() == ["root.key", "certs"]
    assert variables(QUORATE_CLUSTER_TLS="/own") == ["root.key", "/own"]


def test_a_master_key_is_never_generated_twice(authority, store, tmp_path):
    before = store.read("router")
    with pytest.raises(Refused, match="exist already"):
        authority.create(may_have_data=True)
    (tmp_path / "authority/files.json").unlink()
    with pytest.raises(Refused, match="restore it"):
        authority.maintain(NOW)
    assert store.read("router") == before


def saved_copy(authority):
    copies = []
    authority.save(copies.append)
    return copies[0]


def empty(folder, *volumes):
    for name in volumes:
        for file in (folder / name).iterdir():
            file.unlink()


def test_backups_are_held_until_every_master_key_is_saved(authority, store):
    def said():
        holds = {store.read(role)["backup-hold"] for role in ("admin", "router")}
        (text,) = holds | {reminder(authority, {})}
        return text

    def break_off(_copy):
        raise BrokenPipeError

    assert "(umask 077; set -C; secrets save >quorate-secrets.json)" in said()
    with pytest.raises(BrokenPipeError):
        authority.save(break_off)
    assert "NOT SAVED" in said()
    saved_copy(authority)
    authority.maintain(NOW + timedelta(310))
    assert not said()
    authority.run(["quorate", "auth", "new-master-key", "master.key"], os.environ)
    assert "NOT SAVED" in said()
    saved_copy(authority)
    authority.run(["sed", "-i", "1d", "master.key"], os.environ)
    assert not said()


def test_a_copy_is_never_said_to_have_a_master_key_of_the_operator(authority):
    saved_copy(authority)
    assert "your Secret mine" in reminder(authority, {"OWN_MASTER_KEY": "mine"})


def test_a_saved_copy_gives_empty_volumes_the_same_secrets(authority, store, tmp_path):
    copy = saved_copy(authority)
    before = [store.read(name) for name in BUNDLES]
    empty(tmp_path, *BUNDLES, "authority")
    for _ in range(2):
        authority.load(copy)
        authority.maintain(NOW)
    assert [store.read(name) for name in BUNDLES] == before
    assert not reminder(authority, {})


def test_a_cluster_from_a_saved_copy_begins_under_its_newest_master_key(authority, store, tmp_path):
    authority.run(["quorate", "auth", "new-master-key", "master.key"], os.environ)
    old, new = authority.files()["master.key"].split()
    assert store.read("storagenode")["master.key"].split() == [old, new]
    copy = saved_copy(authority)
    empty(tmp_path, *BUNDLES, "authority")
    authority.load(copy)
    for role in ("storagenode", "router", "admin"):
        assert store.read(role)["master.key"].split() == [new, old, new]


def test_a_loaded_copy_counts_as_saved_however_it_was_taken(authority, store, tmp_path):
    copy = json.dumps(authority.files())
    empty(tmp_path, *BUNDLES, "authority")
    authority.load(copy)
    assert store.read("admin")["backup-hold"] == ""


def test_data_that_has_lost_its_secrets_waits_for_the_saved_copy(authority, store, tmp_path):
    copy, before = saved_copy(authority), store.read("router")
    (tmp_path / "disks/2/node.json").touch()
    empty(tmp_path, *BUNDLES, "authority")
    with pytest.raises(Refused, match="quorate-secrets load"):
        authority.maintain(NOW)
    assert not any(map(store.read, (*BUNDLES, "authority")))
    authority.load(copy)
    assert store.read("router") == before


def test_a_command_overwrites_the_master_key_only_if_that_is_saved(authority, store):
    overwrite, before = ["sh", "-c", "cat root.key >master.key"], store.read("admin")
    with pytest.raises(Refused, match="the only copy"):
        authority.run(overwrite, os.environ)
    assert store.read("admin") == before
    saved_copy(authority)
    authority.run(overwrite, os.environ)
    assert store.read("admin")["master.key"] != before["master.key"]


def test_a_saved_copy_never_replaces_other_secrets(authority, tmp_path):
    copy = saved_copy(authority)
    empty(tmp_path, *BUNDLES, "authority")
    authority.maintain(NOW)
    before = authority.files()
    with pytest.raises(Refused, match="has secrets already"):
        authority.load(copy)
    assert authority.files() == before


@pytest.mark.parametrize("copy", ["", "[]", "{}", '{"stage": 1}', '{"stage": "require"}'])
def test_what_is_no_whole_copy_is_not_loaded(store, copy):
    with pytest.raises(Refused, match="nothing was changed"):
        Authority(store, {"": "router"}).load(copy)
    assert not store.read("authority")


def test_a_copy_from_before_a_rotation_does_not_destroy_the_key_in_use(authority, store, tmp_path):
    copy = saved_copy(authority)
    authority.run(["quorate", "auth", "new-master-key", "master.key"], os.environ)
    before = store.read("admin")
    empty(tmp_path, "authority")
    with pytest.raises(Refused, match="after the last rotation"):
        authority.load(copy)
    store.write("authority", {"files.json": copy})  # as `kubectl create secret` does
    with pytest.raises(Refused, match="after the last rotation"):
        authority.maintain(NOW)
    assert store.read("admin") == before


def test_a_shell_takes_the_exports(authority, store, tmp_path):
    text = exports(authority.files(), "eu-west-1")
    script = f'{text}\nprintenv AWS_SECRET_ACCESS_KEY; cat "$AWS_CA_BUNDLE"'
    shown = subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True)
    key, trusted = read_access_key(tmp_path / "operator/root.key"), store.read("endpoint")["ca.crt"]
    assert shown == f"{key.secret}\n{trusted}"
    assert Access.from_exports(text) == Access(key.key_id, key.secret, "eu-west-1", trusted, True)


def test_kubernetes_makes_secrets_by_itself_only_for_a_new_cluster():
    def check(claimed_at, phase="Pending"):
        pod = {"status": {"phase": phase}}
        answers = {
            "pods": {"items": [pod]},
            "serviceaccounts/secrets": {"metadata": {"creationTimestamp": "2026-06"}},
            "persistentvolumeclaims": {"items": [{"metadata": {"creationTimestamp": claimed_at}}]},
        }
        KubernetesSecrets(lambda _, path: answers[path.split("?")[0]]).check_has_no_data()

    check("2026-06")
    with pytest.raises(Refused, match="quorate-secrets create require"):
        check("2026-01")
    with pytest.raises(Refused, match="from your saved copy"):
        check("2026-06", "Running")


def test_kubernetes_hands_a_changed_secret_to_its_pods_at_once():
    patched = []

    def call(method, path, body=None):
        if method == "PATCH":
            patched.append((path, body["metadata"]["annotations"]))
            raise Refused("the pod has ended")
        if path.startswith("pods?") and path.endswith("%3Dadmin"):
            return {"items": [{"metadata": {"name": name}} for name in ("a", "b")]}
        return None

    secrets = KubernetesSecrets(call)
    secrets.read("admin")
    for hold in ("not saved", ""):
        secrets.write("admin", {"backup-hold": hold})
    paths, annotations = zip(*patched, strict=True)
    assert paths == ("pods/a", "pods/b") * 2
    assert annotations[0] != annotations[2]


@pytest.fixture
def settings(tmp_path):
    """Runs the wrapper at a stage; returns the program's variables without their prefix."""
    for name in ("bin", "libexec", "process"):
        (tmp_path / name).mkdir()
    wrapper = shutil.copy(WRAPPER, tmp_path / "bin")
    program = tmp_path / "libexec" / "quorate"
    program.write_text("#!/bin/sh\nenv | sed -n '/SECRETS_DIR/d; /_STORE/d; s/^QUORATE_//p'")
    program.chmod(0o755)

    def run(command, stage="require", **given):
        (tmp_path / "process" / "stage").write_text(stage)
        environment = {"PATH": "/usr/bin:/bin", "QUORATE_SECRETS_DIR": "."}
        environment |= {"QUORATE_BACKUP_STORE": "none", **given}
        words = [wrapper, *command.split()]
        shown = subprocess.check_output(words, env=environment, cwd=tmp_path, text=True)
        return dict(line.split("=") for line in shown.split())

    return run


def test_every_process_has_tls_and_the_master_key(settings):
    common = {"CLUSTER_TLS": "./process", "MASTER_KEY_FILE": "./process/master.key"}
    assert settings("storagenode") == common
    assert settings("router") == common | {"TLS": "./endpoint"}
    assert settings("status") == {
        "CLUSTER_TLS": "./operator",
        "ROOT_KEY_FILE": "./operator/root.key",
    }
    for as_an_admin in ("auth reset-root-key", "recover", "recover --yes"):
        assert settings(as_an_admin) == settings("admin")


def test_the_doctor_has_an_operators_certificate_for_admins_and_an_admins_for_nodes(
    settings, tmp_path
):
    def admin_flags(command, **given):
        found = settings(command, **{"QUORATE_CATALOG": "node:7000", **given})
        commands = argparse.ArgumentParser()
        add_doctor(commands.add_subparsers())
        return commands.parse_args(found["WORDS"].split(",")).admin_flags

    assert settings("doctor")["CLUSTER_TLS"] == "./operator"
    (tmp_path / "libexec" / "quorate").write_text('#!/bin/sh\nIFS=,; echo "WORDS=$*"')
    own = ["--cluster-tls", "./process"]
    assert admin_flags("doctor") == admin_flags("doctor --bundle -") == own
    assert admin_flags("doctor -- --catalog other:7000") == ["--catalog", "other:7000"]
    assert admin_flags("doctor --admin other:50051") == []
    assert admin_flags("doctor", QUORATE_CLUSTER_TLS="/own") == []
    assert admin_flags("doctor", QUORATE_CATALOG="") == []


def test_a_mounted_certificate_for_the_stretch_cluster_is_used(settings, tmp_path):
    assert "STRETCH_TLS" not in settings("router")
    (tmp_path / "stretch").mkdir()
    assert settings("admin")["STRETCH_TLS"] == "./stretch"


def test_the_wrapper_leaves_own_settings_alone(settings):
    found = settings("router", QUORATE_TLS="/own", QUORATE_MASTER_KEY="k")
    assert (found["TLS"], found.get("MASTER_KEY_FILE")) == ("/own", None)
    assert settings("router", "plain", QUORATE_SECRETS_DIR="") == settings("local", "plain") == {}


def test_the_hold_on_backups_comes_with_the_generated_master_key(settings, tmp_path):
    assert "BACKUP_HOLD_FILE" not in settings("admin")
    (tmp_path / "process/backup-hold").touch()
    for role in ("admin", "router"):
        assert settings(role)["BACKUP_HOLD_FILE"] == "./process/backup-hold"
        for own in ("QUORATE_MASTER_KEY", "QUORATE_MASTER_KEY_FILE"):
            assert "BACKUP_HOLD_FILE" not in settings(role, **{own: "own"})


@pytest.mark.parametrize("role", ["storagenode", "router", "admin"])
def test_no_process_starts_unless_it_has_a_store_or_is_told_none(settings, role, capfd):
    with pytest.raises(subprocess.CalledProcessError):
        settings(role, QUORATE_BACKUP_STORE="")
    assert "Set QUORATE_BACKUP_STORE" in capfd.readouterr().err
    assert settings(f"{role} --backup-store=none", QUORATE_BACKUP_STORE="")
    assert settings("status", QUORATE_BACKUP_STORE="")


@pytest.mark.parametrize("stage", ["", "plain", "allow", "prefer"])
def test_nothing_starts_at_another_stage(settings, stage, capfd):
    with pytest.raises(subprocess.CalledProcessError):
        settings("storagenode", stage)
    assert "not `require`" in capfd.readouterr().err
