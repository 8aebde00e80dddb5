"""The rules of imports. Their records have neither tags nor a resource policy."""

from catalog.backups.arns import import_arn, parse_import_arn
from router.access.authorisation import check_permission
from router.access.permissions.buckets import check_reading
from router.access.permissions.resources import TagKeys, check_table
from router.call import Call


def import_table(call: Call) -> None:
    """Require ImportTable on the new table, and reading below the prefix.

    An existing table of that name is ignored.
    """
    name, source = call.request.TableCreationParameters.TableName, call.request.S3BucketSource
    check_table(call, "dynamodb:ImportTable", name, None, TagKeys())
    check_reading(call, source.S3Bucket, source.S3KeyPrefix or "")


def describe_import(call: Call) -> None:
    """Require DescribeImport on the import."""
    here = call.services.region, call.services.account_id
    arn = parse_import_arn(call.request.ImportArn, *here)
    check_permission(call, "dynamodb:DescribeImport", import_arn(*here, arn.table_name, arn.id))
