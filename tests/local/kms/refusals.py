"""Calls that must fail."""

import pytest
from botocore.exceptions import ClientError


def refused(code, operation, **members):
    """Return the message of a call that fails with this code, less its `Exception`."""
    with pytest.raises(ClientError) as raised:
        operation(**members)
    error = raised.value.response["Error"]
    assert error["Code"] == f"{code}Exception", error
    return error["Message"]
