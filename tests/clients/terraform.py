"""Terraform: a table and an item are created, changed in most parts and destroyed; plans in between find nothing.
Once the table is provisioned, it is scaled by a policy and at times.

The configurations are in `terraform/`. The AWS provider comes from wherever Terraform gets its providers.
`terraform_calls.py` makes the same calls without Terraform, in a second.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import boto3

from quorate.testing import Database
from tests.clients import replicas
from tests.clients.checks import Checks
from tests.cluster.harness import CREDENTIALS
from tests.support.strong_tables import HERE, THERE, THIRD

NAME = "Terraform"
SOURCES = Path(__file__).with_name("terraform")
COMMAND_S = 900.0  # (the provider is some hundred megabytes, to load and perhaps to fetch)
NO_CHANGES = 0  # (2 would be: there are some)


def missing() -> str:
    """Why this cannot run here; empty if it can."""
    return "" if shutil.which("terraform") else "terraform is not installed"


def version() -> str:
    """Of the program; the provider's own is a matter of this machine."""
    if missing():
        return ""
    done = run_terraform(Path.cwd(), "version", "-json")
    return str(json.loads(done.stdout)["terraform_version"])


def run_terraform(
    folder: Path, *arguments: str, variables: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a command in `folder`. The provider is kept from every address but the variable `endpoint`."""
    values = {f"TF_VAR_{name}": value for name, value in (variables or {}).items()}
    values["AWS_EC2_METADATA_DISABLED"] = "true"
    if variables:
        values["AWS_ENDPOINT_URL"] = variables["endpoint"]
    return subprocess.run(
        ["terraform", *arguments],
        cwd=folder,
        env={**os.environ, **values, "CHECKPOINT_DISABLE": "1", "TF_IN_AUTOMATION": "1"},
        capture_output=True, text=True, timeout=COMMAND_S, check=False,
    )  # fmt: skip


def install(folder: Path, mirror: str) -> str:
    """Have the provider in `folder`, from a directory of providers if one is given; why not, if there is none."""
    folder.mkdir(parents=True, exist_ok=True)
    for left in folder.glob("*.tf*"):
        left.unlink()
    (folder / ".terraform.lock.hcl").unlink(missing_ok=True)  # another release may be there now
    shutil.copy(SOURCES / "provider.tf", folder)
    source = [f"-plugin-dir={mirror}"] if mirror else []
    done = run_terraform(folder, "init", "-no-color", "-input=false", *source)
    if done.returncode == 0:
        return ""
    errors = [line for line in done.stderr.splitlines() if "Error:" in line]
    return f"no AWS provider to be had ({errors[0].strip('│ ') if errors else 'init failed'})"


def run(endpoint: str, table: str, checks: Checks, folder: Path) -> None:
    """Everything, on a table of this name that does not exist yet."""
    dynamodb = boto3.client("dynamodb", endpoint_url=endpoint, **CREDENTIALS)

    def terraform(*arguments: str, expected: int = 0) -> None:
        variables = {"endpoint": endpoint, "table": table}
        done = run_terraform(folder, *arguments, "-no-color", "-input=false", variables=variables)
        checks.equal(done.returncode, expected, f"{arguments}\n{done.stdout}{done.stderr}")

    def apply(configuration: str) -> dict[str, Any]:
        """What the table is afterwards, by the service's own description."""
        shutil.copy(SOURCES / configuration, folder / "table.tf")
        terraform("apply", "-auto-approve")
        terraform("plan", "-detailed-exitcode", expected=NO_CHANGES)
        found = dynamodb.describe_table(TableName=table)["Table"]
        tags = dynamodb.list_tags_of_resource(ResourceArn=found["TableArn"])["Tags"]
        key = {"UserId": {"S": "ada"}, "GameTitle": {"S": "Go"}}
        item = dynamodb.get_item(TableName=table, Key=key, ConsistentRead=True)["Item"]
        expiry = dynamodb.describe_time_to_live(TableName=table)["TimeToLiveDescription"]
        return {
            "billing": found["BillingModeSummary"]["BillingMode"],
            "units": found["ProvisionedThroughput"]["ReadCapacityUnits"],
            "indexes": [i["IndexName"] for i in found["GlobalSecondaryIndexes"]],
            "stream": found["StreamSpecification"]["StreamViewType"],
            "class": found.get("TableClassSummary", {}).get("TableClass", "STANDARD"),
            "expiry": expiry.get("AttributeName"),
            "tags": {tag["Key"]: tag["Value"] for tag in tags},
            "score": item["TopScore"]["N"],
        }

    created = {
        "billing": "PAY_PER_REQUEST",
        "units": 0,
        "indexes": ["by-title"],
        "stream": "NEW_AND_OLD_IMAGES",
        "class": "STANDARD",
        "expiry": "ExpiresAt",
        "tags": {"Name": "games", "Environment": "test"},
        "score": "12",
    }
    checks.equal(apply("created.tf"), created)
    changed = {
        "billing": "PROVISIONED",
        "units": 5,
        "indexes": ["by-top-score"],
        "stream": "KEYS_ONLY",
        "class": "STANDARD_INFREQUENT_ACCESS",
        "expiry": "ExpiresAt",
        "tags": {"Environment": "production"},
        "score": "13",
    }
    checks.equal(apply("changed.tf"), changed)
    scaling = boto3.client("application-autoscaling", endpoint_url=endpoint, **CREDENTIALS)
    of_table = {"ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}"}
    (policy,) = scaling.describe_scaling_policies(**of_table)["ScalingPolicies"]
    checks.equal(policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"], 70.0)
    (action,) = scaling.describe_scheduled_actions(**of_table)["ScheduledActions"]
    checks.equal(action["Timezone"], "Europe/London")
    terraform("destroy", "-auto-approve")
    checks.equal(
        scaling.describe_scalable_targets(
            ServiceNamespace="dynamodb", ResourceIds=[f"table/{table}"]
        )["ScalableTargets"],
        [],
    )
    with checks.refused(dynamodb.exceptions.ResourceNotFoundException):
        dynamodb.describe_table(TableName=table)


def run_replicas(endpoints: dict[str, str], table: str, checks: Checks, folder: Path) -> None:
    """A table gets a replica in another region, a plan finds nothing to do, both go."""
    here, there = replicas.HERE, replicas.THERE
    clients = {
        region: boto3.client(
            "dynamodb", endpoint_url=endpoint, **CREDENTIALS | {"region_name": region}
        )
        for region, endpoint in endpoints.items()
    }
    shutil.copy(SOURCES / "replicated.tf", folder / "table.tf")

    def terraform(regions: list[str], *arguments: str) -> None:
        named = json.dumps(regions)
        variables = {"endpoint": endpoints[here], "table": table, "replicas": named}
        done = run_terraform(folder, *arguments, "-no-color", "-input=false", variables=variables)
        checks.equal(done.returncode, NO_CHANGES, f"{arguments}\n{done.stdout}{done.stderr}")

    for regions in ([], [there]):
        terraform(regions, "apply", "-auto-approve")
        found = clients[here].describe_table(TableName=table)["Table"].get("Replicas", [])
        checks.equal([each["RegionName"] for each in found], regions)
    terraform([there], "plan", "-detailed-exitcode")
    terraform([there], "destroy", "-auto-approve")
    for client in clients.values():
        checks.true(table not in client.list_tables()["TableNames"], "the table is gone")


def run_strong(
    witnesses: list[str], server: Database, table: str, checks: Checks, folder: Path
) -> None:
    """A strong table is made with these witnesses, a plan finds nothing to do, and all of it goes.

    The server is `quorate local`, whose one endpoint serves each request in the region of its signature. The
    provider must be of release 6.
    """
    clients = {name: region.client() for name, region in server.regions.items()}
    shutil.copy(SOURCES / "strong.tf", folder / "table.tf")
    others = [each for each in (THERE, THIRD) if each not in witnesses]
    members = {"replicas": json.dumps(others), "witnesses": json.dumps(witnesses)}

    def terraform(*arguments: str) -> None:
        variables = {"endpoint": server.endpoint, "table": table, **members}
        done = run_terraform(folder, *arguments, "-no-color", "-input=false", variables=variables)
        checks.equal(done.returncode, NO_CHANGES, f"{arguments}\n{done.stdout}{done.stderr}")

    terraform("apply", "-auto-approve")
    found = clients[HERE].describe_table(TableName=table)["Table"]
    checks.equal(found["MultiRegionConsistency"], "STRONG")
    checks.equal([each["RegionName"] for each in found["Replicas"]], others)
    checks.equal([each["RegionName"] for each in found.get("GlobalTableWitnesses", [])], witnesses)
    key = {"UserId": {"S": "ada"}}
    clients[HERE].put_item(TableName=table, Item=key)
    read = clients[THERE].get_item(TableName=table, Key=key, ConsistentRead=True)
    checks.equal(read["Item"], key)
    terraform("plan", "-detailed-exitcode")
    terraform("destroy", "-auto-approve")
    for client in clients.values():
        checks.true(table not in client.list_tables()["TableNames"], "the table is gone")
