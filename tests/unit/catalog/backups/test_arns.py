"""ARNs of backups, exports, imports and bulk operations: what is made is read, and the rest is refused."""

import pytest

from catalog.backups import arns
from datamodel.errors import DynamoDBError

REGION, ACCOUNT, ID = "us-east-1", "123456789012", "01791504762511-2779fadd"
MADE = {
    "backup": arns.backup_arn(REGION, ACCOUNT, "Music", ID),
    "export": arns.export_arn(REGION, ACCOUNT, "Music", ID),
    "import": arns.import_arn(REGION, ACCOUNT, "Music", ID),
    "bulk": arns.bulk_operation_arn(REGION, ACCOUNT, ID),
}
READERS = {
    "backup": lambda arn: arns.parse_backup_arn(arn, ACCOUNT),
    "export": lambda arn: arns.parse_export_arn(arn, REGION, ACCOUNT),
    "import": lambda arn: arns.parse_import_arn(arn, REGION, ACCOUNT),
    "bulk": lambda arn: arns.parse_bulk_operation_arn(arn, REGION, ACCOUNT),
}
WORDS = {"backup": "Backup", "export": "Export", "import": "Import", "bulk": "Bulk operation"}


def refusal(kind: str, arn: str) -> str:
    with pytest.raises(DynamoDBError) as caught:
        READERS[kind](arn)
    return f"{caught.value.code}: {caught.value.message}"


@pytest.mark.parametrize("kind", MADE)
def test_each_kind_reads_its_own_arns_only(kind):
    assert READERS[kind](MADE[kind]) == (REGION, "" if kind == "bulk" else "Music", ID)
    others = [arn for other, arn in MADE.items() if other != kind]
    for arn in (*others, "", "x" * 40, MADE[kind] + "/more", MADE[kind].removesuffix(ID)):
        assert refusal(kind, arn) == f"ValidationException: Invalid {WORDS[kind]} ARN"


@pytest.mark.parametrize("kind", MADE)
def test_another_account_is_refused_before_the_id_is_looked_at(kind):
    arn = MADE[kind].replace(ACCOUNT, "9" * 12).replace(ID, "nonsense")
    assert refusal(kind, arn) == "AccessDeniedException: Access is denied"


def test_only_a_backup_may_be_of_another_region():
    moved = {kind: arn.replace(REGION, "eu-west-1") for kind, arn in MADE.items()}
    assert READERS["backup"](moved["backup"]).region == "eu-west-1"
    assert refusal("export", moved["export"]).endswith("Export not found: Invalid export arn")
    assert refusal("import", moved["import"]).startswith("ImportNotFoundException")
    assert refusal("bulk", moved["bulk"]).endswith(f"with arn: {moved['bulk']} does not exist")


@pytest.mark.parametrize(("right", "wrong"), [("aws", "aws-cn"), ("dynamodb", "s3"), (ID, ID[1:])])
def test_wrong_parts_have_other_words(right, wrong):
    assert refusal("backup", MADE["backup"].replace(right, wrong)).endswith(
        "Invalid Request: BackupArn is not valid"
    )
    assert refusal("bulk", MADE["bulk"].replace(right, wrong)).endswith(
        "Invalid Request: Bulk operation ARN is invalid."
    )


def test_a_new_id_has_the_time_and_can_be_read():
    made = arns.new_id(1791504762511, b"one")
    assert made.startswith("01791504762511-")
    assert made != arns.new_id(1791504762511, b"two")
    assert READERS["bulk"](arns.bulk_operation_arn(REGION, ACCOUNT, made)).id == made
