"""KMS with the AWS CLI, Terraform and AWS's DynamoDB Encryption Client."""

import json
import logging
import os
import shutil
from pathlib import Path
from unittest.mock import patch

import boto3

from tests.clients.aws_cli import aws_at
from tests.clients.checks import Checks
from tests.clients.terraform import NO_CHANGES, SOURCES, run_terraform
from tests.cluster.harness import CREDENTIALS
from tests.conformance.tables import create_request


def aws_cli(endpoint: str, name: str, checks: Checks) -> None:
    """A key gets an alias, makes a data key, and is scheduled for deletion."""
    aws = aws_at(endpoint)
    key = aws("kms create-key --tags TagKey=team,TagValue=red")["KeyMetadata"]["Arn"]
    aws(f"kms create-alias --alias-name alias/{name} --target-key-id {key}")
    made = aws(f"kms generate-data-key --key-id alias/{name} --key-spec AES_256")
    checks.equal((made["KeyId"], len(made["Plaintext"])), (key, 44))
    checks.equal(aws(f"kms schedule-key-deletion --key-id {key}")["KeyState"], "PendingDeletion")


def terraform(endpoint: str, name: str, checks: Checks, folder: Path) -> None:
    """A key, its alias, grant and table are created, changed and destroyed; each plan in between finds nothing."""
    kms = boto3.client("kms", endpoint_url=endpoint, **CREDENTIALS)
    shutil.copy(SOURCES / "keys.tf", folder / "table.tf")

    def run(is_changed: bool, *arguments: str) -> None:
        variables = {"endpoint": endpoint, "table": name, "changed": json.dumps(is_changed)}
        done = run_terraform(folder, *arguments, "-no-color", "-input=false", variables=variables)
        checks.equal(done.returncode, NO_CHANGES, f"{arguments}\n{done.stdout}{done.stderr}")

    for is_changed in (False, True):
        run(is_changed, "apply", "-auto-approve")
        run(is_changed, "plan", "-detailed-exitcode")
        key = kms.describe_key(KeyId=f"alias/{name}")["KeyMetadata"]["Arn"]
        checks.equal(kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"], is_changed)
    run(True, "destroy", "-auto-approve")
    checks.equal(kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"], "PendingDeletion")
    checks.equal(kms.list_aliases(KeyId=key)["Aliases"] + kms.list_grants(KeyId=key)["Grants"], [])


def encryption_client(endpoint: str, name: str, checks: Checks) -> None:
    """An item is stored encrypted, and can be read only while its key is enabled."""
    # The library makes a KMS client of its own, even if it is given one.
    variables = {name.upper(): value for name, value in CREDENTIALS.items()} | {
        "AWS_DEFAULT_REGION": CREDENTIALS["region_name"],
        "AWS_ENDPOINT_URL_KMS": endpoint,
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with patch.dict(os.environ, variables):
        _encrypt_an_item(endpoint, name, checks)


def _encrypt_an_item(endpoint: str, name: str, checks: Checks) -> None:
    from dynamodb_encryption_sdk.encrypted.table import EncryptedTable
    from dynamodb_encryption_sdk.exceptions import UnwrappingError
    from dynamodb_encryption_sdk.material_providers.aws_kms import (
        AwsKmsCryptographicMaterialsProvider,
    )

    kms = boto3.client("kms", endpoint_url=endpoint, **CREDENTIALS)
    key = kms.create_key()["KeyMetadata"]["Arn"]
    dynamodb = boto3.resource("dynamodb", endpoint_url=endpoint, **CREDENTIALS)
    plain = dynamodb.create_table(**create_request(name, "S"))
    plain.wait_until_exists(WaiterConfig={"Delay": 1})
    provider = AwsKmsCryptographicMaterialsProvider(key)
    table, item = EncryptedTable(plain, provider), {"pk": "ada", "card": "4111 1111"}
    table.put_item(Item=item)
    stored = plain.get_item(Key={"pk": "ada"})["Item"]["card"].value
    checks.true(b"4111 1111" not in stored, "the attribute is encrypted")
    kms.rotate_key_on_demand(KeyId=key)
    checks.equal(table.get_item(Key={"pk": "ada"})["Item"], item)
    kms.disable_key(KeyId=key)
    logger = logging.getLogger("dynamodb_encryption_sdk")
    with patch.object(logger, "disabled", True), checks.refused(UnwrappingError):
        table.get_item(Key={"pk": "ada"})
    plain.delete()
