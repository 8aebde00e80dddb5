"""The rows of the table of services agree with each other, with their implementations and with the transport."""

from pkgutil import resolve_name

import pytest

from datamodel.errors import InvalidSignatureError
from datamodel.protocols.aws_json import AwsJson
from datamodel.protocols.query import Query
from datamodel.protocols.rest_json import RestJson
from router.services.serving import Implementation
from router.services.table import DYNAMODB, SERVICES, STREAMS, service_of
from router.transports.recognition import json_type_of, operation_of, operation_of_form, target_of

BESIDE_DYNAMODB = [service for service in SERVICES if service not in (DYNAMODB, STREAMS)]
each_service = pytest.mark.parametrize("service", BESIDE_DYNAMODB, ids=lambda each: each.prefix)


def test_no_two_services_are_recognised_by_the_same_name():
    protocols = [protocol for service in SERVICES for protocol in service.protocols]
    for names in (
        [service.prefix for service in BESIDE_DYNAMODB],
        [each.target for each in protocols if isinstance(each, AwsJson) and each.target],
        [each.version for each in protocols if isinstance(each, Query)],
    ):
        assert len(set(names)) == len(names) > 1


@each_service
def test_a_row_agrees_with_its_implementation(service):
    implementation = resolve_name(service.implementation)()
    assert isinstance(implementation, Implementation)
    assert implementation.handlers
    assert {*service.audit.data_operations, *service.audit.parameters} <= {*implementation.handlers}
    for name in implementation.handlers:
        assert name.isalnum()
        assert service_of(service.prefix + name) is service


@each_service
def test_each_protocol_of_a_row_leads_to_it_and_writes_its_errors(service):
    operation = f"{service.prefix}Act"
    for protocol in service.protocols:
        assert service.protocol_for(protocol.content_type) is protocol
        failure = protocol.encode_error(InvalidSignatureError("wrong key"), b"id")
        assert failure.status == (
            403 if service.has_query_errors or isinstance(protocol, RestJson) else 400
        )
        assert b"wrong key" in failure.body
        if isinstance(protocol, Query):
            assert operation_of_form(f"Action=Act&Version={protocol.version}".encode()) == operation
        elif isinstance(protocol, AwsJson) and protocol.target:
            target = target_of(operation).encode()
            assert operation_of(target) == operation
            assert json_type_of(target) == protocol.content_type


@each_service
def test_no_other_target_leads_to_a_service(service):
    for target in ("DynamoDB_20120810.", "DynamoDBStreams_20120810.", ".", ""):
        assert operation_of(f"{target}{service.prefix}Act".encode()) == ""
    assert operation_of(b".Act") == ""
