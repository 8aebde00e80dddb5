"""Run every client on a cluster of its own, a line for each. Exit status 0: all that could run held.

What needs node and npm, or Terraform, is left out where they are not installed, and said to be.
"""

import argparse
import os
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any, NamedTuple

from quorate.testing import local
from tests.clients import (
    aws_cli,
    backups,
    boto3_tables,
    cloudwatch,
    dax,
    dynamodb_admin,
    identities,
    javascript,
    kms,
    pynamodb_models,
    replicas,
    terraform,
    terraform_calls,
    triggers,
)
from tests.clients.checks import Checks
from tests.cluster.harness import running_cluster
from tests.cluster.regions import running_regions
from tests.support import serving
from tests.support.enforcing import running_with_root_key
from tests.support.strong_tables import REGIONS_FLAG, THIRD

IN_PYTHON = (boto3_tables, aws_cli, pynamodb_models, terraform_calls)


class Client(NamedTuple):
    """`run` takes an endpoint, a name for a table, and checks; where regions are needed, endpoints by region;
    where signatures are needed, a `Server` that demands them; where a stretch cluster is needed, a `Database`.
    One that needs a bucket uses `backups.BUCKET`.
    """

    name: str
    version: str
    run: Callable[[Any, str, Checks], None]
    needs_regions: bool = False
    needs_stretch: bool = False
    needs_signatures: bool = False
    needs_bucket: bool = False


def _clients(folder: Path, providers: str) -> Iterator[Client]:
    for module in IN_PYTHON:
        yield Client(module.NAME, module.version(), module.run)
    for script, name, package in javascript.SCRIPTS:
        yield Client(
            name,
            javascript.version(package),
            partial(_with_packages, partial(javascript.run, script), folder),
        )
    yield Client(
        "AWS SDK for JS, signatures",
        javascript.version("@aws-sdk/client-dynamodb"),
        partial(_with_packages, javascript.run_signatures, folder),
    )
    yield Client(
        dynamodb_admin.NAME,
        javascript.version("dynamodb-admin"),
        partial(_with_packages, dynamodb_admin.run, folder),
    )
    yield Client(
        terraform.NAME,
        terraform.version(),
        partial(_with_terraform, terraform.run, folder / "terraform", providers),
    )
    yield Client(f"{boto3_tables.NAME}, backups", boto3_tables.version(), backups.sdk)
    yield Client(f"{aws_cli.NAME}, backups", aws_cli.version(), backups.aws_cli)
    yield Client(
        f"{terraform.NAME}, backups",
        terraform.version(),
        partial(_with_terraform, backups.terraform, folder / "terraform", providers),
    )
    yield Client(
        f"{aws_cli.NAME}, exports", aws_cli.version(), backups.aws_cli_exports, needs_bucket=True
    )
    yield Client(
        f"{terraform.NAME}, exports",
        terraform.version(),
        partial(_with_terraform, backups.terraform_exports, folder / "terraform", providers),
        needs_bucket=True,
    )
    yield Client(f"{aws_cli.NAME}, CloudWatch", aws_cli.version(), cloudwatch.aws_cli)
    yield Client(
        f"{terraform.NAME}, CloudWatch",
        terraform.version(),
        partial(_with_terraform, cloudwatch.terraform, folder / "terraform", providers),
    )
    yield Client(
        f"{aws_cli.NAME}, IAM", aws_cli.version(), identities.aws_cli, needs_signatures=True
    )
    yield Client(
        f"{terraform.NAME}, IAM",
        terraform.version(),
        partial(_with_terraform, identities.terraform, folder / "terraform", providers),
        needs_signatures=True,
    )
    yield Client(f"{aws_cli.NAME}, KMS", aws_cli.version(), kms.aws_cli)
    yield Client(
        f"{terraform.NAME}, KMS",
        terraform.version(),
        partial(_with_terraform, kms.terraform, folder / "terraform", providers),
    )
    yield Client(
        "Encryption Client, KMS", version("dynamodb-encryption-sdk"), kms.encryption_client
    )
    yield Client(f"{aws_cli.NAME}, triggers", aws_cli.version(), triggers.aws_cli)
    yield Client(
        f"{terraform.NAME}, triggers",
        terraform.version(),
        partial(_with_terraform, triggers.terraform, folder / "terraform", providers),
    )
    yield Client(f"{aws_cli.NAME}, DAX", aws_cli.version(), dax.aws_cli)
    yield Client(
        f"{terraform.NAME}, DAX",
        terraform.version(),
        partial(_with_terraform, dax.terraform, folder / "terraform", providers),
    )
    for name, run in (
        (boto3_tables, replicas.sdk),
        (aws_cli, replicas.aws_cli),
        (terraform_calls, replicas.terraform_calls),
    ):
        yield Client(f"{name.NAME}, replicas", name.version(), run, needs_regions=True)
    yield Client(
        f"{boto3_tables.NAME}, backups elsewhere",
        boto3_tables.version(),
        backups.across_regions,
        needs_regions=True,
    )
    yield Client(
        f"{terraform.NAME}, replicas",
        terraform.version(),
        partial(_with_terraform, terraform.run_replicas, folder / "terraform", providers),
        needs_regions=True,
    )
    for what, witnesses in (("strong replicas", []), ("strong with a witness", [THIRD])):
        run_strong = partial(terraform.run_strong, witnesses)
        yield Client(
            f"{terraform.NAME}, {what}",
            terraform.version(),
            partial(_with_terraform, run_strong, folder / "terraform", providers),
            needs_stretch=True,
        )


class Skipped(Exception):
    """A client cannot run on this machine."""


def _with_packages(
    run: Callable[[str, str, Checks, Path], None],
    folder: Path,
    endpoint: str,
    table: str,
    checks: Checks,
) -> None:
    if reason := javascript.missing():
        raise Skipped(reason)
    javascript.install(folder)
    run(endpoint, table, checks, folder)


def _with_terraform(
    run: Callable[[Any, str, Checks, Path], None],
    folder: Path,
    providers: str,
    endpoint: Any,
    table: str,
    checks: Checks,
) -> None:
    if reason := terraform.missing() or terraform.install(folder, providers):
        raise Skipped(reason)
    run(endpoint, table, checks, folder)


def _held(client: Client, endpoint: Any) -> bool:
    """Run one client and say how it went."""
    checks = Checks()
    began = time.monotonic()
    line = f"{client.name} {client.version}"
    try:
        client.run(endpoint, f"client-{os.urandom(4).hex()}", checks)
        serving.check()
    except Skipped as reason:
        print(f"{line:<38} skipped: {reason}", flush=True)
        return True
    except Exception:  # noqa: BLE001  (whatever a client raises is told, and the next one runs)
        traceback.print_exc()
        print(f"{line:<38} FAILED after {checks.count} checks", flush=True)
        return False
    print(f"{line:<38} {checks.count:>3} checks, {time.monotonic() - began:.1f} s", flush=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.clients", description=__doc__)
    parser.add_argument(
        "--endpoint",
        help="URL to run on instead of a cluster of its own; leaves out what needs regions, signatures or buckets",
    )
    parser.add_argument("--only", default="", help="clients with this in their name, in any case")
    parser.add_argument(
        "--packages",
        type=Path,
        default=Path(sys.prefix) / "clients",
        help="folder for what npm installs (%(default)s)",
    )
    parser.add_argument(
        "--terraform-providers",
        default="",
        metavar="DIR",
        help="where Terraform finds its AWS provider, if not where it always does (its -plugin-dir)",
    )
    options = parser.parse_args()
    clients = _clients(options.packages.absolute(), options.terraform_providers)
    chosen = [c for c in clients if options.only.lower() in c.name.lower()]
    if not chosen:
        parser.error(f"no client has {options.only!r} in its name")
    with tempfile.TemporaryDirectory(prefix="quorate-clients-") as folder:
        on_one = [
            c for c in chosen if not (c.needs_regions or c.needs_stretch or c.needs_signatures)
        ]
        on_one = [client for client in on_one if not (client.needs_bucket and options.endpoint)]
        on_two = [client for client in chosen if client.needs_regions and not options.endpoint]
        held = []
        if on_one:
            buckets = Path(folder) / "buckets"
            (buckets / backups.BUCKET).mkdir(parents=True)
            own = running_cluster(Path(folder) / "data", "--buckets", str(buckets))
            with nullcontext() if options.endpoint else own as cluster:
                endpoint = options.endpoint or cluster.http
                held += [_held(client, endpoint) for client in on_one]
        for client in chosen:
            if client.needs_signatures and not options.endpoint:
                with running_with_root_key() as server:
                    held.append(_held(client, server))
            if client.needs_stretch and not options.endpoint:
                with local(REGIONS_FLAG) as server:
                    held.append(_held(client, server))
        if on_two:
            with running_regions(Path(folder)) as regions:
                endpoints = {region.name: region.http for region in regions}
                held += [_held(client, endpoints) for client in on_two]
    return 0 if all(held) else 1


if __name__ == "__main__":
    sys.exit(main())
