"""The S3 actions that a caller needs for a job on a bucket. The job itself uses the cluster's credentials."""

from datamodel.policies.prefixes import S3_ARN, telling_objects
from router.access.authorisation import check_permission, circumstances
from router.access.permissions.resources import TagKeys
from router.call import Call


def check_reading(call: Call, bucket: str, prefix: str) -> None:
    """Require ListBucket for the prefix, and GetObject on every key under it. Raises as `check_permission`."""
    check_permission(call, "s3:ListBucket", S3_ARN + bucket, TagKeys(others={"s3:prefix": prefix}))
    _check_objects(call, "s3:GetObject", f"{bucket}/{prefix}", TagKeys())


def check_writing(
    call: Call, bucket: str, prefix: str, sse_algorithm: str | None, sse_key_id: str | None
) -> None:
    """Require PutObject with that encryption on every key under the prefix. Raises as `check_permission`."""
    headers = {
        "s3:x-amz-server-side-encryption": "aws:kms" if sse_algorithm == "KMS" else sse_algorithm,
        "s3:x-amz-server-side-encryption-aws-kms-key-id": sse_key_id,
    }
    keys = TagKeys(others={key: value for key, value in headers.items() if value})
    _check_objects(call, "s3:PutObject", f"{bucket}/{prefix}", keys)


def _check_objects(call: Call, action: str, path: str, keys: TagKeys) -> None:
    principal = call.context.principal
    assert principal is not None, "a call that is judged has been authenticated"
    for arn in telling_objects(principal, action, path, circumstances(call).get):
        check_permission(call, action, arn, keys)
