"""What Application Auto Scaling answers to requests that it refuses: its own exceptions, beside DynamoDB's.

The names are partly DynamoDB's, the bodies are not: the type stands there without a prefix, the text under
`Message`. All come with status 400 but those of the service's own making.
"""

from typing import ClassVar

from datamodel.errors import DynamoDBError


class ScalingError(DynamoDBError):
    """A failure that is reported to a client of Application Auto Scaling."""

    code: ClassVar[str] = "InternalServiceException"
    type_prefix: ClassVar[str] = ""
    message_key: ClassVar[str] = "Message"


class InvalidRequest(ScalingError):
    """The request breaks a rule."""

    code = "ValidationException"


class ObjectNotFound(ScalingError):
    """There is no such target, policy or scheduled action."""

    code = "ObjectNotFoundException"


class TargetNotFound(ScalingError):
    """No scalable target has the ARN that tags are for."""

    code = "ResourceNotFoundException"
    default_message = "Scalable Target not found"


class InvalidNextToken(ScalingError):
    """The token is none that this operation gave out for such a request."""

    code = "InvalidNextTokenException"
    default_message = "The NextToken value is not valid"


class LimitExceeded(ScalingError):
    """There are as many targets, or scheduled actions of one, as there may be."""

    code = "LimitExceededException"


class ConcurrentUpdate(ScalingError):
    """Concurrent writers kept changing the same target; nothing was done."""

    code = "ConcurrentUpdateException"
    http_status = 500
    retryable = True
    default_message = "You already have a pending update to an Auto Scaling resource."


class AccessDenied(ScalingError):
    """The service does not do this for this account."""

    code = "AccessDeniedException"


class MalformedRequest(ScalingError):
    """The body is not JSON, or a member has the wrong JSON type."""

    code = "SerializationException"


class UnknownOperation(ScalingError):
    """No such operation."""

    code = "UnknownOperationException"


class ServiceFailure(ScalingError):
    """The request was not answered for now; it may or may not have taken effect."""

    http_status = 500
    retryable = True
    default_message = "The service encountered an internal error. Please try again later."
