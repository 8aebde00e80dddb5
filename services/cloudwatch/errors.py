"""CloudWatch's errors. Each has two names: the `code` of the query protocol, and that of its `shape` in the model.

Clients compare with the code in every protocol. Sources: the service model, and recordings of the service.
"""

from datamodel.protocols.errors import CORAL_PREFIX, QueryError


class CloudWatchError(QueryError):
    """An error that CloudWatch reports to a client."""

    type_prefix = "com.amazonaws.cloudwatch.v2010_08_01#"


class ValidationError(CloudWatchError):
    """A member breaks a constraint of the model, or a rule of alarms or of GetMetricData."""

    code = "ValidationError"
    type_prefix = "com.amazon.coral.validate#"
    shape = "ValidationException"


class InvalidParameterValue(CloudWatchError):
    """A member has a value that its operation does not take."""

    code = "InvalidParameterValue"
    type_prefix = CORAL_PREFIX
    shape = "InvalidParameterValueException"


class InvalidParameterCombination(CloudWatchError):
    """Members do not go together."""

    code = "InvalidParameterCombination"
    type_prefix = CORAL_PREFIX
    shape = "InvalidParameterCombinationException"


class MissingParameter(CloudWatchError):
    """A required member is absent or empty."""

    code = "MissingParameter"
    type_prefix = CORAL_PREFIX
    shape = "MissingRequiredParameterException"


class InvalidNextToken(CloudWatchError):
    """The token is not one that this operation gave."""

    code = "InvalidNextToken"
    default_message = "The service returned an invalid next token."


class InvalidFormat(CloudWatchError):
    """A member that must hold JSON does not."""

    code = "InvalidFormat"
    shape = "InvalidFormatFault"


class InvalidDashboard(CloudWatchError):
    """The body of a dashboard is refused."""

    code = "InvalidParameterInput"
    shape = "DashboardInvalidInputError"


class ResourceNotFound(CloudWatchError):
    """The alarm does not exist."""

    code = "ResourceNotFound"
    http_status = 404


class DashboardNotFound(ResourceNotFound):
    """The dashboard does not exist."""

    shape = "DashboardNotFoundError"


class ResourceNotFoundException(CloudWatchError):
    """What is to be tagged does not exist."""

    code = "ResourceNotFoundException"
    http_status = 404


class LimitExceeded(CloudWatchError):
    """The change would exceed a quota."""

    code = "LimitExceeded"
    shape = "LimitExceededFault"


class Throttling(CloudWatchError):
    """Too many calls are under way; nothing was done. SDKs retry this."""

    code = "Throttling"
    type_prefix = "com.amazon.coral.availability#"
    shape = "ThrottlingException"
    retryable = True
    default_message = "Rate exceeded"
