"""Application Auto Scaling: how its requests are admitted, decoded and authorised."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from catalog.scaling.targets import ScalableTarget
from datamodel.errors import DynamoDBError
from router.access.authentication import admit_json
from router.access.authorisation import authorise
from router.access.permissions.gate import authorise_request
from router.access.permissions.scaling import check_target
from router.call import Call
from router.services.scaling.operations import HANDLERS
from router.services.scaling.target_rows import fetch_targets
from router.services.serving import Implementation, ServiceCall
from runtime.cluster.catalog import CatalogUnavailable
from services.scaling.faults import AccessDenied, InvalidRequest, ServiceFailure, UnknownOperation
from services.scaling.requests import DescribeRequest, Request, TargetRequest, decode

BODY_BYTES_MAX: Final = 256 << 10
"""The largest request. Every valid one is much smaller."""


class AutoScaling(Implementation):
    """Application Auto Scaling in one router."""

    handlers = HANDLERS

    def unknown_operation(self, name: str) -> DynamoDBError:
        """See `Implementation`."""
        if name == "GetPredictiveScalingForecast":
            return AccessDenied("GetPredictiveScalingForecast is not supported.")
        return UnknownOperation()

    async def admit(self, call: ServiceCall) -> None:
        """See `Implementation`."""
        await admit_json(call, call.service.signing_name, call.body)

    @asynccontextmanager
    async def running(self, call: ServiceCall) -> AsyncIterator[None]:
        """Report a catalog that does not answer, or a write whose outcome is unknown, as the service's failure."""
        del call
        try:
            yield
        except CatalogUnavailable as error:
            raise ServiceFailure from error

    async def decode(self, call: ServiceCall) -> Request:
        """See `Implementation`."""
        if len(call.body) > BODY_BYTES_MAX:
            raise InvalidRequest("The request is too large")
        return decode(call.name, call.body)

    async def authorise(self, call: ServiceCall) -> None:
        """Require the permissions on the scalable target that the request names, and on its table."""
        if call.context.is_exempt:
            return
        if not isinstance(call.request, DescribeRequest):
            authorise(check_target, call, await _named_target(call))
        if pending := authorise_request(call):
            await pending


async def _named_target(call: Call) -> ScalableTarget | None:
    request, services = call.request, call.services
    if isinstance(request, TargetRequest):
        targets = await fetch_targets(call, request.ResourceId)
        return {each.dimension: each for each in targets}.get(request.ScalableDimension)
    by_arn = {
        each.arn(services.region, services.account_id): each for each in await fetch_targets(call)
    }
    return by_arn.get(request.ResourceARN)
