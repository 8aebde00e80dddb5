"""Follows docs/run/copying.md between two databases that share nothing."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

from quorate.testing import local
from tests.cluster.harness import ROOT
from tests.conformance.tables import create_request
from tests.docs.examples import blocks_of
from tests.local.moving.test_protections import allowing, denying

PAGE = ROOT / "docs/run/copying.md"
READS = ("Scan", "DescribeTable", "DescribeTimeToLive", "DescribeContinuousBackups")
TABLES = ("customers", "orders")


def person(number, country="DE"):
    return {
        "pk": {"S": f"c{number}"},
        "country": {"S": country},
        "email": {"S": f"unmasked{number}@real.example"},
        "phone": {"M": {"home": {"S": f"unmasked-phone-{number}"}}},
    }


def test_staging_is_refreshed_twice_and_holds_nothing_unmasked(tmp_path):
    old, new = tmp_path / "production", tmp_path / "staging"
    with (
        local("--auth=enforce", "--encryption=on", "--data-dir", old) as production,
        local(
            "--auth=enforce", "--data-dir", new
        ) as staging,  # plain, so that its disk can be searched
    ):
        source, target = production.client(), staging.client()
        reader = production.create_user(
            "reader", allowing("kms:Decrypt", *(f"dynamodb:{each}" for each in READS))
        )
        production.create_user("eve", allowing("dynamodb:*"))
        key = production.kms_client().create_key()["KeyMetadata"]
        for name in TABLES:
            request = create_request(name, "S") | {
                "SSESpecification": {
                    "Enabled": True,
                    "SSEType": "KMS",
                    "KMSMasterKeyId": key["Arn"],
                },
                "DeletionProtectionEnabled": True,
                "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
            }
            production.create_table(**request)
            arn = source.describe_table(TableName=name)["Table"]["TableArn"]
            source.put_resource_policy(ResourceArn=arn, Policy=denying("eve", arn))
            for number in range(30):
                source.put_item(TableName=name, Item=person(number, "DE" if number % 10 else "CH"))
        profiles = {"production": reader.credentials, "staging": staging.credentials}
        profiles["root"] = production.credentials
        (tmp_path / "keys").write_text(
            "".join(
                f"[{name}]\naws_access_key_id={each.access_key}\naws_secret_access_key={each.secret_key}\n"
                for name, each in profiles.items()
            )
        )
        command, function = (each.text for each in blocks_of(PAGE) if "transform" in each.text)
        (tmp_path / "mask.py").write_text(function)
        environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
            "HOME": str(tmp_path),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "keys"),
            "PRODUCTION": production.endpoint,
            "STAGING": staging.endpoint,
            "MASK_SECRET": "the-secret-of-the-mask",
        }

        def run(line):
            return subprocess.run(
                ["sh", "-c", line],
                cwd=tmp_path,
                env=environment,
                capture_output=True,
                text=True,
                check=False,
            )

        def refresh():
            done = run(command)
            assert done.returncode == 0, done.stdout + done.stderr
            assert "unmasked" not in done.stdout + done.stderr
            return [
                {
                    each["pk"]["S"]: each
                    for each in target.scan(TableName=name, ConsistentRead=True)["Items"]
                }
                for name in TABLES
            ]

        customers, orders = refresh()
        assert customers == orders
        assert customers.keys() == {f"c{number}" for number in range(30) if number % 10}
        assert len({each["email"]["S"] for each in customers.values()}) == 27

        source.delete_item(TableName="customers", Key={"pk": {"S": "c1"}})
        source.put_item(TableName="customers", Item=person(31))
        target.put_item(TableName="customers", Item={"pk": {"S": "a tester's"}})
        target.put_item(TableName="customers", Item={"pk": {"S": "c2"}, "spoilt": {"BOOL": True}})
        again, _ = refresh()
        assert again.keys() == customers.keys() - {"c1"} | {"c31"}
        assert again["c2"] == customers["c2"]

        forgotten = run(command.replace("--transform mask.py", ""))
        assert forgotten.returncode == 1
        assert "is a masked copy, which takes items only from" in forgotten.stderr
        # Neither deletion protection nor the profile's permissions stand in the way here.
        for name in TABLES:
            source.update_table(TableName=name, DeletionProtectionEnabled=False)
        before = [source.scan(TableName=name, ConsistentRead=True)["Items"] for name in TABLES]
        exchanged = re.sub(
            "--(from|to)", lambda it: "--to" if it[1] == "from" else "--from", command
        )
        exchanged = run(exchanged.replace("-profile production", "-profile root"))
        assert exchanged.returncode == 1
        assert f"is a masked copy of customers at {production.endpoint}" in exchanged.stderr
        assert [
            source.scan(TableName=name, ConsistentRead=True)["Items"] for name in TABLES
        ] == before

        shown = json.dumps(
            [again, target.describe_table(TableName="customers")["Table"]], default=str
        )
        assert not staging.kms_client().list_keys()["Keys"]

    stored = (
        b"".join(each.read_bytes() for each in new.rglob("*") if each.is_file()) + shown.encode()
    )
    assert again["c31"]["email"]["S"].encode() in stored.removesuffix(shown.encode())
    secrets = (
        "unmasked",
        "real.example",
        "the-secret-of-the-mask",
        "user/eve",
        key["KeyId"],
        (old / "master.key").read_text().strip(),
        reader.credentials.access_key,
        reader.credentials.secret_key,
    )
    assert [each for each in secrets if each.encode() in stored] == []
