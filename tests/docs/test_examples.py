"""Runs the examples of the manual on a real cluster, page by page, and parses those of all pages.

An example of docs/run runs here unless one of three lists excepts it. Two lists name places: a page, or one of its
`##` sections by its anchor. The anchor of the page's title stands for the part before the first section.
"""

import ast
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import boto3
import pytest
import yaml

from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request
from tests.docs.examples import (
    PAGES,
    ROOT,
    Block,
    blocks_of,
    commands_of,
    flags_of_command,
    name_of,
    sections_of,
)
from tests.support.ports import free_ports
from tests.support.triggers import create_table, zipped

MANUAL = ROOT / "docs/run"

RUN_BY_OTHERS = {
    "clients.md": ["cluster/api/test_readme.py"],
    "compose.md": ["containers/checkouts.py", "containers/reinstall.py"],
    "copying.md#refresh-staging": ["local/moving/test_staging.py"],
    "copying.md#from-aws-by-exports-alone": ["cluster/backups/test_moving.py"],
    "erase-a-customer.md": ["cluster/backups/test_erase_a_customer.py"],
    "global-tables.md": ["cluster/api/test_global_tables.py", "upgrade/test_disassociation.py"],
    "grpc.md": ["cluster/api/test_readme.py", "cluster/faults/test_paused_routers.py"],
    "keys.md#secrets-of-compose-and-kubernetes": ["containers/master_key.py"],
    "kubernetes.md": ["kubernetes/reinstall.py", "kubernetes/features.py"],
    "local-cluster.md": ["cluster/backups/test_lost_directory.py"],
    "many-items.md#changing-the-schema": ["local/items/test_manual.py"],
    "migrations.md#check-your-data": ["cluster/api/test_sdk_clients.py"],
    "moving.md#fall-back-while-quorate-is-down": ["local/moving/test_falling_back.py"],
    "moving.md#moving-from-aws-and-back": ["cluster/moving/test_there_and_back.py"],
    "moving.md#permissions": ["local/moving/test_follow_command.py"],
    "production.md": ["docs/test_tutorial.py"],
    "recovery.md": ["damage/test_manual.py"],
    "rewinding.md#undo-only-the-bad-writes": ["local/rewinding/past/test_attributes.py"],
    "rewinding.md#undoing-a-mistake": ["cluster/backups/test_rewind_command.py"],
    "scaling.md#partitions-that-split": ["cluster/operating/test_partition_commands.py"],
    "strong-tables.md#strong-tables": ["local/strong_tables/test_manual.py"],
    "strong-tables.md#the-stretch-cluster": [
        "cluster/strong_tables/test_up.py",
        "containers/stretch.py",
        "kubernetes/stretch.py",
    ],
    "systemd.md": ["deploy/systemd/test_three_hosts.py"],
    "teams.md": ["local/quotas/test_manual.py"],
    "testing.md": ["local/testing/test_manual.py"],
    "tutorial.md": ["docs/test_tutorial.py"],
}
"""Places whose examples need a set-up of their own, and the files in tests/ that have it and choose the blocks."""

NOT_RUN = {
    "copying.md#copying-tables-once": "needs a second server, or AWS",
    "install.md": "changes the installation",
    "scaling.md#scaling": "`top` never ends, and `drain` needs two nodes in a zone",
    "upgrading.md": "changes the installation",
}
"""Places whose examples no test runs, and why."""

ONLY_PARSED = {
    r"\b(docker|kubectl)\b|aws s3api|enable-kinesis": "needs another program or server",
    r"sentence_transformers": "downloads a model",
    r"^(pip|npm) install ": "changes the installation",
    r"^make |^python -m tests\.": "needs the source tree",
    r"^quorate (up|local|down|console)\b": "starts or ends a server, or opens a browser",
    r"^export (AWS_SHARED|AWS_ENDPOINT_URL_S3)|https://localhost": "names the keys or ports of that server",
    r"^quorate (new-identity|auth reset-root-key)|--from 49c|add-master-key|--data-dir new": "needs two clusters",
    r"^quorate bench ": "its exit code depends on the machine's speed; tests/local/benchmarking runs it",
    r"^quorate doctor\b": "its exit code depends on the machine; tests/cluster/diagnosing runs it",
    r"--from aws|--to aws": "would reach AWS",
    r"--time '\w+ ago'": "needs a table of that age",
    r"bulk-(put|operation)": "is newer than the AWS CLI on PyPI",
    r"\.\.\.|/var/log/|db\.example\b(?!\.)|AWSDynamoDB$": "has a placeholder for something of the reader's",
}
"""Commands of the other places that are not run, and why."""

RESOURCE_POLICY = {
    "Version": "2012-10-17",
    "Statement": {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam::000000000000:user/ada"},
        "Action": "dynamodb:GetItem",
        "Resource": "arn:aws:dynamodb:us-east-1:000000000000:table/orders",
    },
}
PRELUDE = r"""
TABLE_ARN=arn:aws:dynamodb:us-east-1:000000000000:table/orders
fpath=([1]="$HOME")  # zsh's folders for completions
aws() {  # Remembers the ARNs that readers copy from one answer into the next command.
    command aws "$@" > answer.json
    cat answer.json
    eval "$(sed -nE 's/.*"(Ex|Im)portArn": ("[^"]*").*/\U\1\EPORT_ARN=\2/p' answer.json)"
}
"""


def _blocks_to_run(page: Path) -> list[Block]:
    """The blocks of a page that lie in no excepted place."""
    excepted = RUN_BY_OTHERS.keys() | NOT_RUN.keys()
    return [
        block
        for anchor, blocks in sections_of(page).items()
        if excepted.isdisjoint({page.name, f"{page.name}#{anchor}"})
        for block in blocks
    ]


def _runnable(page: Path) -> list[str]:
    """The commands of a page that run on a plain cluster. Python that makes a boto3 client is one command."""
    found = []
    for block in _blocks_to_run(page):
        if block.language == "python" and block.text.startswith("import boto3"):
            found.append(f"python -c {shlex.quote(block.text)}")
        found += commands_of(block)
    return [each for each in found if not any(re.search(rule, each) for rule in ONLY_PARSED)]


RUN_HERE = [page for page in PAGES if page.is_relative_to(MANUAL) and _runnable(page)]


def _check_syntax(block: Block) -> None:
    if block.language == "sh":
        subprocess.run(["bash", "-n"], input=block.text, text=True, check=True)
    elif block.language == "python":
        ast.parse(block.text.replace(", ...)", ")"))
    elif block.language == "yaml":
        list(yaml.compose_all(block.text))
    elif block.language == "json":
        rest = block.text.strip()
        while rest:
            rest = rest[json.JSONDecoder().raw_decode(rest)[1] :].strip()


@pytest.mark.parametrize("page", [page for page in PAGES if blocks_of(page)], ids=name_of)
def test_examples_are_well_formed(page: Path):
    for block in blocks_of(page):
        _check_syntax(block)


def test_the_quorate_commands_of_examples_and_their_flags_exist():
    commands = [
        (name_of(page), command)
        for page in PAGES
        for block in blocks_of(page)
        for command in commands_of(block)
        if command.startswith("quorate ")
    ]
    assert len(commands) > 50
    for page, command in commands:
        first = re.split(r" [|&;>]", command.replace("\\\n", " "))[0]
        arguments = shlex.split(first, comments=True)[1:]
        used = {word.partition("=")[0] for word in arguments if word.startswith("--")}
        assert used <= flags_of_command(arguments), (page, command)


@pytest.mark.parametrize(
    ("name", "here", "elsewhere"),
    [
        ("keys.md", "quorate encryption", "secrets save"),
        ("many-items.md", "quorate items jobs", "--transform"),
        ("moving.md", "quorate compare", "quorate switch"),
        ("rewinding.md", "quorate history", "quorate rewind"),
        ("scaling.md", "put_scaling_policy", "quorate split"),
    ],
)
def test_excepting_a_section_leaves_the_others_to_run(name: str, here: str, elsewhere: str):
    script = "\n".join(_runnable(MANUAL / name))
    assert here in script
    assert elsewhere in (MANUAL / name).read_text()
    assert elsewhere not in script


def _prepare(cluster, folder: Path, script: str) -> None:
    """Create the tables, users and files that the examples take for granted."""
    client = cluster.client()
    capacity = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
    for table in ("orders", "users"):
        request = create_request(table, "S") | {"BillingMode": "PROVISIONED"}
        client.create_table(**request, ProvisionedThroughput=capacity)
        client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})
        client.put_item(TableName=table, Item={"pk": {"S": "a"}})
    if re.search("export-table|quorate (history|restore|sql)", script):
        enabled = {"PointInTimeRecoveryEnabled": True}
        client.update_continuous_backups(
            TableName="orders", PointInTimeRecoverySpecification=enabled
        )
    with closing(boto3.client("iam", endpoint_url=cluster.http, **CREDENTIALS)) as iam:
        for user in ("ada", "ann", "app"):
            iam.create_user(UserName=user)
    (folder / "home").mkdir()
    (folder / "policy.json").write_text(json.dumps(RESOURCE_POLICY))
    table = {"Type": "AWS::DynamoDB::Table", "Properties": create_request("seeded", "S")}
    (folder / "template.yaml").write_text(yaml.safe_dump({"Resources": {"Seeded": table}}))
    shutil.copytree(ROOT / "docs/examples/containers/seed", folder / "tests/seed")
    for bucket in ("files/orders", "reports"):
        (cluster.data_dir / "buckets" / bucket).mkdir(parents=True)
    for place in (folder, cluster.data_dir / "buckets/files/orders"):
        (place / "orders.csv").write_text("id,total\n1,5\n")


@pytest.mark.parametrize("page", RUN_HERE, ids=name_of)
def test_examples_run(page: Path, tmp_path: Path):
    script = "\n".join(_runnable(page))
    flags = [f"--dax-ports={free_ports(1)[0]}"] if " dax " in script else []
    flags += ["--function-code=on"] if "aws lambda" in script else []
    flags += ["--audit-items=orders"] if "quorate audit --table" in script else []
    with running_cluster(tmp_path / ".quorate", "--storage-nodes=1", *flags) as cluster:
        _prepare(cluster, tmp_path, script)
        environment = {
            **os.environ,
            "HOME": str(tmp_path / "home"),
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "AWS_ENDPOINT_URL": cluster.http,
            "AWS_DEFAULT_REGION": CREDENTIALS["region_name"],
            "AWS_ACCESS_KEY_ID": CREDENTIALS["aws_access_key_id"],
            "AWS_SECRET_ACCESS_KEY": CREDENTIALS["aws_secret_access_key"],
        }
        if "aws lambda" in script:
            environment["STREAM_ARN"] = create_table(cluster.client(), "streamed")
            (tmp_path / "function.zip").write_bytes(zipped({"index.py": "handler = print"}))
            (tmp_path / "layer.zip").write_bytes(zipped({"python/shared.py": ""}))
        script = re.sub(r"http://(127\.0\.0\.1|localhost):8000", cluster.http, script)
        done = subprocess.run(
            ["bash", "-exc", PRELUDE + script],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
        )
    assert done.returncode == 0, done.stderr[-1500:]
