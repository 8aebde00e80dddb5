"""Generate and keep the keys and certificates of a deployment in compose or Kubernetes."""

import argparse
import configparser
import fcntl
import shlex
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from deployment_secrets.authority import REQUIRE, SAVE_COMMAND, Authority
from deployment_secrets.kubernetes import KubernetesSecrets, call_api
from deployment_secrets.store import Files, Refused, Store
from deployment_secrets.volumes import Volumes

MAINTAIN_EVERY_S = 3600.0
RETRY_S = 5.0
CA_FILE = "quorate-ca.crt"
_FAILURES = (Refused, OSError, ValueError)


def exports(files: Files, region: str) -> str:
    """Return shell commands that let AWS's tools call the cluster as root, at port 8000 of loopback."""
    credentials = configparser.ConfigParser(interpolation=None)
    try:
        credentials.read_string(files["root.key"])
        names = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
        variables = {name: credentials.get("default", name) for name in names}
    except configparser.Error:
        raise Refused("root.key is not an AWS credentials file") from None
    variables |= {"AWS_ENDPOINT_URL": "https://127.0.0.1:8000"}
    variables |= {"AWS_REGION": region, "AWS_DEFAULT_REGION": region}
    trusted = "".join(text for path, text in files.items() if path.endswith("certs/ca.crt"))
    return "\n".join(
        [
            f"printf %s {shlex.quote(trusted)} >{CA_FILE}",
            f'export AWS_CA_BUNDLE="$PWD/{CA_FILE}" NODE_EXTRA_CA_CERTS="$PWD/{CA_FILE}"',
            *(f"export {name}={shlex.quote(value)}" for name, value in variables.items()),
            "unset AWS_SESSION_TOKEN",
        ]
    )


def reminder(authority: Authority, environment: Mapping[str, str]) -> str:
    """Return what the operator must still do so that backups can be restored; empty if nothing.

    The chart sets `OWN_MASTER_KEY` to the operator's Secret, if the processes use that and not the generated key.
    """
    if secret := environment.get("OWN_MASTER_KEY"):
        return (
            f"the master key is in your Secret {secret}, and in no copy from `quorate-secrets save`. "
            "Keep a copy of that Secret: without it, all data and all backups are lost"
        )
    return authority.reminder()


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="quorate-secrets", description=__doc__)
    add = parser.add_subparsers(dest="action", required=True).add_parser
    add("serve", help="generate what is missing, then renew certificates in time")
    add("env", help=f"print shell commands that export the root key and write {CA_FILE}")
    add("save", help="print a copy of all secrets, the master key among them")
    add("load", help="before the first start, take such a copy from standard input")
    stage = add("stage", help="while no process runs, close a cluster that 1.0.0rc2 has left open")
    stage.add_argument("stage", choices=(REQUIRE,))
    run = add("run", help="run a command among the files, and hand out what it changes")
    run.add_argument("program")
    run.add_argument("arguments", nargs=argparse.REMAINDER)
    create = add("create", help="generate the secrets for data that has never had any")
    create.add_argument("stage", choices=(REQUIRE,))
    return parser


def _authority_of(environment: Mapping[str, str]) -> Authority:
    store: Store = Volumes(Path("/bundles"), Path("/disks"))
    if host := environment.get("KUBERNETES_SERVICE_HOST"):
        port = int(environment["KUBERNETES_SERVICE_PORT"])
        store = KubernetesSecrets(partial(call_api, host, port))
    entries = [each.rpartition("=") for each in environment.get("ROUTER_HOSTS", "").split()]
    hosts = {region: names for region, _, names in entries}
    if not hosts or len(hosts) != len(entries):
        raise Refused(
            "run this in the service `secrets`, with ROUTER_HOSTS as `NAME,NAME` or `REGION=NAME,NAME REGION=NAME`"
        )
    has_stretch = environment.get("STRETCH_CLUSTER") == "true"
    return Authority(
        store, hosts, environment.get("SAVE_COMMAND", SAVE_COMMAND), has_stretch=has_stretch
    )


@contextmanager
def _locked() -> Iterator[None]:
    """Keep the service and an operator's command from changing the files at the same time."""
    with Path(tempfile.gettempdir(), "quorate-secrets.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _serve(authority: Authority, environment: Mapping[str, str]) -> None:
    # A container's first process ignores signals that it has no handler for.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    ready = Path(tempfile.gettempdir(), "ready")
    logged = ""
    while True:
        try:
            with _locked():
                authority.maintain(datetime.now(UTC))
            message = "the secrets are in place"
            if to_do := reminder(authority, environment):
                message += f"\nquorate-secrets: {to_do}"
            ready.touch()
        except _FAILURES as error:
            message = str(error)
            ready.unlink(missing_ok=True)
        if message != logged:
            print(f"quorate-secrets: {message}", flush=True)
            logged = message
        time.sleep(MAINTAIN_EVERY_S if ready.exists() else RETRY_S)


def main(arguments: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run the command, and return its exit status."""
    flags = _parser().parse_args(arguments)
    try:
        authority = _authority_of(environment)
        if flags.action == "serve":
            _serve(authority, environment)
        with _locked():
            if flags.action == "env":
                print(exports(authority.files(), environment.get("QUORATE_REGION", "us-east-1")))
            elif flags.action == "save":
                authority.save(partial(print, flush=True))
            elif flags.action == "load":
                authority.load(sys.stdin.read())
            elif flags.action == "run":
                authority.run([flags.program, *flags.arguments], environment)
            elif flags.action == "create":
                authority.create(may_have_data=True)
            else:
                authority.raise_stage()
            if to_do := reminder(authority, environment):
                print(f"quorate-secrets: {to_do}", file=sys.stderr)
    except _FAILURES as error:
        print(f"quorate-secrets: {error}", file=sys.stderr)
        return 1
    return 0
