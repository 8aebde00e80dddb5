"""Generates a deployment's secrets, and gives each kind of process its share.

The originals are these files. They are stored as one document, so that they change together:

    stage           `REQUIRE`
    root.key        the root key
    master.key      the master keys                  (below REGION/ if the deployment has several regions)
    *.retired       the keys that `quorate auth remove-master-key` has taken out; no process gets them
    certs/          a directory of `quorate certs`   (likewise)
    regions/        a directory of `quorate certs` for the link between those regions
    stretch/        the master keys and certs/ of their stretch cluster, if they have one
    saved           digests of the master keys that the operator has saved, one a line; absent until then

The operator's saved copy is the same document.
"""

import json
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta
from hashlib import sha256
from pathlib import Path

from cryptography import x509

from deployment_secrets.store import Files, Refused, Store

REQUIRE = "require"
"""The only stage: processes require TLS and signatures. Up to 1.0.0rc2, lower ones left a cluster open."""
RENEW_BEFORE = timedelta(days=60)
ORIGINALS, DOCUMENT = "authority", "files.json"
SAVED = "saved"
HOLD = "backup-hold"
"""The file of routers and admins for `--backup-hold-file`."""
COPY_FILE = "quorate-secrets.json"
SAVE_COMMAND = "quorate-secrets save"
STRETCH = "stretch"


def bundles_of(
    files: Files, regions: Sequence[str], save_command: str, *, has_stretch: bool = False
) -> dict[str, Files]:
    """Return what containers mount, by bundle. Raises `Refused` if an original is missing or empty."""

    def take(*paths: str) -> Files:
        if missing := [path for path in paths if not files.get(path, "").strip()]:
            raise Refused(f"{missing[0]} is missing or empty; nothing was changed")
        return {Path(path).name: files[path] for path in paths}

    def tls(folder: str) -> Files:
        return take(f"{folder}/ca.crt", f"{folder}/tls.key", f"{folder}/tls.crt")

    def process(prefix: str, role: str) -> Files:
        # The hold comes before the key that it is about. A process starts once it sees `stage`, so that comes last.
        hold = {} if role == "storagenode" else {HOLD: why_unsaved(files, save_command)}
        last = take(f"{prefix}master.key", "stage")
        last["master.key"] = _for_processes(last["master.key"], files)
        return tls(f"{prefix}certs/{role}") | hold | last

    if (stage := take("stage")["stage"].strip()) != REQUIRE:
        raise Refused(
            f"the stage is {stage}, but this release requires TLS and signatures; nothing was changed. Go through "
            "the stages on 1.0.0rc2, or stop all processes and run `quorate-secrets stage require`. That locks "
            "out the clients that lack an access key or HTTPS"
        )
    bundles = {f"{region}/region": tls(f"regions/{region}") for region in regions if region}
    for prefix in map(_prefix, regions):
        bundles[f"{prefix}endpoint"] = tls(f"{prefix}certs/endpoint")
        bundles[f"{prefix}router"] = process(prefix, "router")
    if has_stretch:
        # The regions' routers and admins are its routers, but they get none of its master keys.
        bundles[f"{STRETCH}/regions"] = tls(f"{STRETCH}/certs/router")
    for prefix in map(_prefix, [*regions, *[STRETCH] * has_stretch]):
        bundles[f"{prefix}operator"] = tls(f"{prefix}certs/operator") | take("root.key")
        bundles |= {f"{prefix}{role}": process(prefix, role) for role in ("admin", "storagenode")}
    # For the same reason, the bundles with `stage` are written after the others.
    return dict(sorted(bundles.items(), key=lambda bundle: "stage" in bundle[1]))


def due_for_renewal(files: Files, now: datetime) -> set[str]:
    """Return the directories with a certificate that ends soon.

    A directory with two CAs is left to the operator: some clients may not trust the new one yet.
    """
    due = set()
    for path, text in files.items():
        if path.endswith("/tls.crt"):
            directory = str(Path(path).parents[1])
            ends = x509.load_pem_x509_certificate(text.encode()).not_valid_after_utc
            authorities = files[f"{directory}/ca.crt"].count("BEGIN CERTIFICATE")
            if ends - now < RENEW_BEFORE and authorities == 1:
                due.add(directory)
    return due


def why_unsaved(files: Files, save_command: str) -> str:
    """Return what to do if a master key is in no copy that the operator has taken; else nothing."""
    if _master_key_digests(files) <= set(files.get(SAVED, "").split()):
        return ""
    return (
        "THE MASTER KEY IS NOT SAVED YET, and no backup can be restored without it. "
        "Run this with a new file name, and keep the file on another machine: "
        f"(umask 077; set -C; {save_command} >{COPY_FILE})"
    )


def _for_processes(master_keys: str, files: Files) -> str:
    """Repeat the newest key at the top, once it is saved.

    A new cluster begins under the first key. In a copy that was saved for a rotation, that one may have leaked.
    """
    *older, newest = master_keys.split()
    is_repeated = older and _digest(newest) in files.get(SAVED, "").split()
    return f"{newest}\n{master_keys}" if is_repeated else master_keys


def _as_saved(files: Files) -> Files:
    return files | {SAVED: "\n".join(sorted(_master_key_digests(files)))}


def _digest(key: str) -> str:
    return sha256(key.encode()).hexdigest()


def _master_key_digests(files: Files) -> set[str]:
    texts = (text for path, text in files.items() if Path(path).name == "master.key")
    return {_digest(key) for text in texts for key in text.split()}


def _read_copy(text: str) -> Files:
    try:
        files = json.loads(text)
    except ValueError:
        files = None
    if not isinstance(files, dict) or not all(isinstance(each, str) for each in files.values()):
        raise Refused("this is no copy from `quorate-secrets save`; nothing was changed")
    return files


def _operator_variables(files: Files) -> dict[str, str]:
    """Return the variables with which a command among the files is let in by an admin."""
    return {"QUORATE_ROOT_KEY_FILE": "root.key"} | (
        {"QUORATE_CLUSTER_TLS": "certs"} if "certs/ca.crt" in files else {}
    )


def after_running(
    files: Files,
    command: Sequence[str],
    *,
    quiet: bool = True,
    environment: Mapping[str, str] | None = None,
) -> Files:
    """Run a command in a temporary copy of the files, and return what it leaves. Raises `Refused` if it fails."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        for path, text in files.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).touch(0o600)
            (folder / path).write_text(text)
        output = subprocess.DEVNULL if quiet else None
        if status := subprocess.call(command, cwd=folder, stdout=output, env=environment):
            raise Refused(f"{command[0]} ended with status {status}; nothing was changed")
        left = sorted(
            each for each in folder.rglob("*") if each.is_file() and each.name != ".gitignore"
        )
        return {str(file.relative_to(folder)): file.read_text() for file in left}


def _prefix(region: str) -> str:
    return f"{region}/" if region else ""


class Authority:
    """The secrets of one deployment. Methods raise `Refused` or `OSError`, and can be run again."""

    def __init__(
        self,
        store: Store,
        hosts: Mapping[str, str],
        save_command: str = SAVE_COMMAND,
        *,
        has_stretch: bool = False,
    ) -> None:
        """`hosts` has the routers' names, separated by commas, by region. A single cluster has the key "".

        `save_command` is how the operator of this deployment calls `quorate-secrets save`.
        """
        self._save_command = save_command
        self._store = store
        self._hosts = hosts
        self._has_stretch = has_stretch

    def files(self) -> Files:
        """Return the originals."""
        stored = self._store.read(ORIGINALS)
        if DOCUMENT not in stored:
            raise Refused("there are no secrets yet: see the log of this container")
        return dict(json.loads(stored[DOCUMENT]))

    def create(self, *, may_have_data: bool = False) -> None:
        """Generate everything. Without `may_have_data`, the cluster must be new."""
        if self._store.read(ORIGINALS):
            raise Refused("the secrets exist already")
        for region in self._hosts:
            if any(self._store.read(_prefix(region) + role) for role in ("admin", "router")):
                raise Refused(
                    f"processes have a master key, but `{ORIGINALS}` is gone: restore it from your saved copy"
                )
        if not may_have_data:
            self._store.check_has_no_data()
        files = after_running({"stage": REQUIRE}, ["quorate", "auth", "new-root-key", "root.key"])
        # Regions begin with the same key, so that each can restore what another has backed up.
        master_key = after_running({}, ["quorate", "auth", "new-master-key", "key"])["key"]
        files |= {f"{_prefix(region)}master.key": master_key for region in self._hosts}
        if self._has_stretch:
            own_key = after_running({}, ["quorate", "auth", "new-master-key", "key"])["key"]
            files[f"{STRETCH}/master.key"] = own_key
        self._store_all({}, self._with_certificates(files))

    def maintain(self, now: datetime) -> None:
        """Generate what is missing, add new hosts, renew certificates, and repair the bundles."""
        if not self._store.read(ORIGINALS):
            self.create()
            return
        before = self.files()
        files = self._with_certificates(before)
        for directory in due_for_renewal(files, now):
            files = after_running(files, ["quorate", "certs", "renew", directory], quiet=False)
        self._store_all(before, files)

    def reminder(self) -> str:
        """Return what the operator must still do so that backups can be restored; empty if nothing."""
        return why_unsaved(self.files(), self._save_command)

    def run(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        """Run a command among the originals. If it succeeds, hand out what it has changed."""
        before = self.files()
        environment = {**_operator_variables(before), **environment}
        self._store_all(
            before, after_running(before, command, quiet=False, environment=environment)
        )

    def save(self, hand_over: Callable[[str], None]) -> None:
        """Give out a copy of the originals. Its master keys count as saved once `hand_over` has returned."""
        before = self.files()
        files = _as_saved(before)
        hand_over(json.dumps(files))
        self._store_all(before, files)

    def load(self, copy: str) -> None:
        """Make a saved copy the originals of a deployment that has none. Existing ones are never replaced."""
        files = _as_saved(_read_copy(copy)) | {"stage": REQUIRE}
        if self._store.read(ORIGINALS) and _as_saved(self.files()) != files:
            raise Refused(
                "this deployment has secrets already, and its data may need them; nothing was changed. "
                "Load the copy before the first start"
            )
        self._store_all({}, files)

    def raise_stage(self) -> None:
        """Replace a lower stage that 1.0.0rc2 or an earlier release has left."""
        before = self.files()
        self._store_all(before, before | {"stage": REQUIRE})

    def _with_certificates(self, files: Files) -> Files:
        for region, hosts in self._hosts.items():
            create = ["quorate", "certs", "create", "--host", hosts]
            files = after_running(files, [*create, f"{_prefix(region)}certs"])
            if region:
                files = after_running(files, [*create, "--region", region, "regions"])
        if self._has_stretch:
            files = after_running(files, ["quorate", "certs", "create", f"{STRETCH}/certs"])
        return files

    def _store_all(self, before: Files, files: Files) -> None:
        bundles = bundles_of(
            files, list(self._hosts), self._save_command, has_stretch=self._has_stretch
        )
        for cluster in [*self._hosts, *[STRETCH] * self._has_stretch]:
            self._check_newest_master_key_is_known(_prefix(cluster), before, files)
        # The originals come first: no process may use a key that a crash could still lose.
        if files != before:
            self._store.write(ORIGINALS, {DOCUMENT: json.dumps(files)})
        for name, bundle in bundles.items():
            if self._store.read(name) != bundle:
                self._store.write(name, bundle)

    def _check_newest_master_key_is_known(self, prefix: str, before: Files, files: Files) -> None:
        """Refuse originals that would destroy the key in use: a copy from before a rotation, or a slip in `run`."""
        path = f"{prefix}master.key"
        in_use = self._store.read(f"{prefix}admin").get("master.key", "").split()
        if not in_use or in_use[-1] in files[path].split():
            return
        if in_use[-1] not in before.get(path, "").split():
            raise Refused(
                f"the processes have a master key that {path} of the originals lacks; nothing was changed. "
                "Use a copy that was saved after the last rotation"
            )
        if _digest(in_use[-1]) not in before.get(SAVED, "").split():
            raise Refused(
                f"this would destroy the only copy of the newest key in {path}; nothing was changed"
            )
