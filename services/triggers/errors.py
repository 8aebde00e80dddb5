"""The errors of Lambda's API."""

from datamodel.errors import DynamoDBError


class InvalidValue(DynamoDBError):
    """A member has a value that cannot be used."""

    code = "InvalidParameterValueException"


class InvalidContent(DynamoDBError):
    """The body is not JSON."""

    code = "InvalidRequestContentException"


class NotFound(DynamoDBError):
    """There is no such function, version, alias, layer or mapping."""

    code = "ResourceNotFoundException"
    http_status = 404
    message_key = "Message"
    default_message = "The resource you requested does not exist."


class Conflict(DynamoDBError):
    """The function, alias or mapping exists already, or the version is in use."""

    code = "ResourceConflictException"
    http_status = 409


class StaleRevision(DynamoDBError):
    """The function or alias has changed since the caller read it."""

    code = "PreconditionFailedException"
    http_status = 412
    default_message = (
        "The Revision Id provided does not match the latest Revision Id. "
        "Call the GetFunction/GetAlias API to retrieve the latest Revision Id"
    )


class StorageFull(DynamoDBError):
    """The cluster has as many versions or aliases as it may."""

    code = "CodeStorageExceededException"


class TooLarge(DynamoDBError):
    """The event is larger than a function may get."""

    code = "RequestTooLargeException"
    http_status = 413


class Throttled(DynamoDBError):
    """The function takes no further call now."""

    code = "TooManyRequestsException"
    http_status = 429
    default_message = "Rate Exceeded."
