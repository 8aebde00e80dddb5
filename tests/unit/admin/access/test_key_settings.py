"""Which mode and keys the flags of processes and commands give. Nothing listens here."""

import argparse

import pytest

from catalog.access_rows import AuthMode
from cli import main as cli
from cli.connecting.connection import find_key
from runtime.access.auth_mode import choose_mode
from runtime.access.secret_cipher import MasterKey
from runtime.process.access import access_of, check_access
from runtime.process.all_settings import parser_of
from runtime.process.key_files import BadKey, read_access_key, root_key_of
from runtime.process.master_key_source import MasterKeyFile, master_keys_of
from runtime.settings.setting import ADMIN

MASTER = "--master-key " + "m" * 32
NEAR, FAR = "127.0.0.1:1", "0.0.0.0:1"


def flags_of(text):
    return parser_of(ADMIN, "").parse_args(["--catalog", "h:1", *text.split()])


@pytest.mark.parametrize(
    ("listen", "text", "stored", "mode"),
    [
        (NEAR, "", None, "open"),
        (FAR, "--insecure", None, "open"),
        (FAR, f"{MASTER} --cluster-tls certs", None, "enforce"),
        (FAR, f"{MASTER} --cluster-tls certs", AuthMode.OPEN, "enforce"),
        (FAR, "--insecure", AuthMode.ENFORCE, "enforce"),
        (NEAR, f"--auth enforce --insecure {MASTER}", None, "enforce"),
        (NEAR, "", AuthMode.REPORT, "report"),
        (NEAR, "--auth open", AuthMode.ENFORCE, "open"),
        (FAR, f"--insecure --auth report {MASTER}", None, "report"),
    ],
)
def test_which_mode_holds(listen, text, stored, mode):
    check_access(flags_of(text), [listen])
    access = access_of(flags_of(text), [listen])
    assert choose_mode(access.mode, stored, access.may_be_open) == mode


@pytest.mark.parametrize(
    ("listen", "text", "message"),
    [
        (FAR, "--auth open", "pass --insecure"),
        (FAR, f"--auth report {MASTER}", "pass --insecure"),
        (FAR, "", "needs a master key"),
        (NEAR, "--auth enforce", "needs a master key"),
        (NEAR, f"--auth enforce {MASTER}", "give all processes --cluster-tls"),
        (FAR, MASTER, "give all processes --cluster-tls"),
    ],
)
def test_a_process_refuses_to_start(listen, text, message):
    with pytest.raises(SystemExit, match=message):
        check_access(flags_of(text), [listen])


@pytest.mark.parametrize(
    "text",
    [
        "--master-key hush",
        "--master-key=",
        "--master-key-file {file}",
        "--master-key-file {file}.missing",
        MASTER + " --master-key-file {file}",
        "--root-key-file {file}",
        "--root-secret-access-key hush-hush-hush-hush",
        "--root-access-key-id AKIA0123456789ABCDEF --root-secret-access-key hush",
        "--root-access-key-id AKIA/123456789ABCDEF --root-secret-access-key hush-hush-hush-hush",
    ],
)
def test_bad_keys_are_refused_without_being_shown(text, tmp_path):
    (tmp_path / "key").write_text("hush")
    read = master_keys_of if text.startswith("--master") else root_key_of
    with pytest.raises(BadKey) as refusal:
        read(flags_of(text.format(file=tmp_path / "key")))
    assert "hush" not in str(refusal.value)


def test_a_master_key_file_grows_and_outlives_a_bad_edit(tmp_path):
    path = tmp_path / "master.key"
    assert cli.main(["auth", "new-master-key", str(path)]) == 0
    assert path.stat().st_mode & 0o777 == 0o600
    file = MasterKeyFile(path)
    (first,) = file.keys()
    path.write_text(first)  # no newline at its end
    assert cli.main(["auth", "new-master-key", str(path)]) == 0
    both = file.keys()
    assert (len(both), both[0]) == (2, first)
    path.write_text("")
    assert file.keys() == both


def test_a_master_key_of_no_cluster_is_retired_and_the_newest_never(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)
    keys = [letter * 32 for letter in "abc"]
    ids = [MasterKey.from_text(key).key_id for key in keys]
    path, link = tmp_path / "master.key", tmp_path / "link"
    path.write_text("\n".join(keys))
    path.chmod(0o640)
    link.symlink_to(path)

    def remove(key_id, *flags):
        return cli.main(["auth", "remove-master-key", str(link), key_id, *flags])

    assert [remove(each) for each in (ids[1], ids[1], ids[2], keys[0])] == [0, 1, 1, 1]
    assert MasterKeyFile(path).keys() == [keys[0], keys[2]]
    assert path.stat().st_mode & 0o777 == 0o640
    said = capsys.readouterr().err
    assert f"only {ids[0]}, {ids[2]}" in said
    assert keys[0] not in said
    (tmp_path / "local-us-east-1").mkdir()
    (tmp_path / "local-us-east-1" / "node.json").touch()
    assert (remove(ids[0]), remove(ids[0], "--without-proof")) == (1, 0)
    retired = tmp_path / "master.key.retired"
    assert retired.read_text().split() == [keys[1], keys[0]]
    assert retired.stat().st_mode & 0o777 == 0o640


def test_git_stages_no_key_that_a_command_writes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / ".git").mkdir()
    for words in (
        "new-master-key master.key",
        "new-master-key master.key",
        "new-root-key root.key",
    ):
        assert cli.main(["auth", *words.split()]) == 0
    old = MasterKey.from_text(MasterKeyFile(tmp_path / "master.key").keys()[0]).key_id
    assert cli.main(["auth", "remove-master-key", "master.key", old]) == 0
    ignored = (tmp_path / ".gitignore").read_text().split()
    assert sorted(ignored) == ["/master.key", "/master.key.retired", "/root.key"]


def test_where_commands_find_their_key(tmp_path):
    path = tmp_path / "root.key"
    assert [cli.main(["auth", "new-root-key", str(path)]) for _ in range(2)] == [0, 1]
    stored = read_access_key(path).key_id

    def found(credentials=None, **environment):
        key, _ = find_key(argparse.Namespace(credentials=credentials), environment, None)
        return key and key.key(0).key_id

    aws = {"AWS_ACCESS_KEY_ID": "aws", "AWS_SECRET_ACCESS_KEY": "s"}
    root = {"QUORATE_ROOT_ACCESS_KEY_ID": "root", "QUORATE_ROOT_SECRET_ACCESS_KEY": "s"}
    assert found() is None
    assert found(path, **aws) == stored
    assert found(**aws, **root) == "aws"
    with pytest.raises(BadKey, match="unset AWS's variables to sign as root"):
        found(**aws | {"AWS_SESSION_TOKEN": "é"}, **root)
    assert found(QUORATE_ROOT_KEY_FILE=str(path)) == stored
    assert found(AWS_SHARED_CREDENTIALS_FILE=str(path)) == stored
    assert found(AWS_SHARED_CREDENTIALS_FILE=str(path), AWS_PROFILE="other") is None


def test_a_misspelt_variable_for_the_mode_stops_the_start(monkeypatch, capsys):
    monkeypatch.setenv("QUORATE_THROUGHPUT", "enforce")
    monkeypatch.setenv("QUORATE_SERVICE_PORT", "8000")
    assert flags_of("").auth is None
    monkeypatch.setenv("QUORATE_AUTH_MODE", "enforce")
    with pytest.raises(SystemExit):
        flags_of("")
    assert "QUORATE_AUTH_MODE is unknown" in capsys.readouterr().err
