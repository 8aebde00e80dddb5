"""The errors of KMS, beside `ValidationError` and the others that all services share."""

from datamodel.errors import DynamoDBError


class AlreadyExists(DynamoDBError):
    """An alias has that name."""

    code = "AlreadyExistsException"


class Disabled(DynamoDBError):
    """The key is disabled."""

    code = "DisabledException"


class DryRun(DynamoDBError):
    """A request with `DryRun` has passed all checks."""

    code = "DryRunOperationException"
    default_message = "The request would have succeeded, but the DryRun option is set."


class IncorrectKey(DynamoDBError):
    """Another key than the named one has encrypted the ciphertext."""

    code = "IncorrectKeyException"
    default_message = (
        "The key ID in the request does not identify a CMK that can perform this operation."
    )


class InvalidAliasName(DynamoDBError):
    """An alias cannot have that name."""

    code = "InvalidAliasNameException"


class InvalidArn(DynamoDBError):
    """An ARN or a principal is malformed."""

    code = "InvalidArnException"


class InvalidCiphertext(DynamoDBError):
    """The ciphertext is damaged, or the encryption context differs."""

    code = "InvalidCiphertextException"


class InvalidGrantToken(DynamoDBError):
    """CreateGrant has returned no such token."""

    code = "InvalidGrantTokenException"


class InvalidKeyUsage(DynamoDBError):
    """The algorithm is not that of a symmetric key."""

    code = "InvalidKeyUsageException"


class InvalidMarker(DynamoDBError):
    """No listing has returned such a marker."""

    code = "InvalidMarkerException"
    default_message = "The marker is not valid."


class InvalidState(DynamoDBError):
    """The key's state forbids the operation."""

    code = "KMSInvalidStateException"


class InvalidTags(DynamoDBError):
    """Tags are repeated, reserved or malformed."""

    code = "TagException"


class LimitExceeded(DynamoDBError):
    """A quota is used up."""

    code = "LimitExceededException"


class MalformedPolicyDocument(DynamoDBError):
    """A key policy is refused."""

    code = "MalformedPolicyDocumentException"


class NotFound(DynamoDBError):
    """There is no such key, alias, grant or policy."""

    code = "NotFoundException"


class Unsupported(DynamoDBError):
    """The request needs a feature of KMS that Quorate lacks."""

    code = "UnsupportedOperationException"


class KeyUnavailable(DynamoDBError):
    """This router cannot decrypt or encrypt key material. The message names the master key that it lacks."""

    code = "KeyUnavailableException"
    http_status = 500
    retryable = True


class DependencyTimeout(DynamoDBError):
    """The catalog did not answer in time. A change may or may not have taken effect."""

    code = "DependencyTimeoutException"
    http_status = 500
    retryable = True
    default_message = "The system timed out while trying to fulfill the request. Try again."
