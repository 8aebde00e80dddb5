"""DAX's control API. `router.transports.dax` serves the clusters that it makes."""

import re
from dataclasses import replace
from typing import Final

from catalog.dax.rows import (
    CONFIGURATION,
    SERVICE_PRINCIPAL,
    AttributeListRow,
    DaxConfiguration,
    cluster_arn,
)
from router.access.authorisation import require
from router.services.serving import Implementation, ServiceCall
from router.tables.management import change_catalog, left_s, now_ms
from runtime.cluster.catalog import WritePlan, insert, remove, update
from services.dax.control import OPERATIONS, Control, Members, Site
from services.dax.requests import Request, decode_request

REMOVED_TOGETHER: Final = 100


def _site(call: ServiceCall) -> Site:
    services, options = call.services, call.services.dax
    host = re.sub(r":\d*$", "", call.context.host().decode("latin-1")).strip("[]")
    if not host or (host == "localhost" and not options.has_tls):
        host = "127.0.0.1"  # the JavaScript client does not read the hosts file
    return Site(
        services.region, services.account_id, now_ms(call), host, options.ports, options.has_tls
    )


async def _handle(request: Request, call: ServiceCall) -> Members:
    catalog = call.services.catalog

    async def plan() -> WritePlan[Members]:
        before = (
            await catalog.fetch(DaxConfiguration, CONFIGURATION, left_s(call)) or DaxConfiguration()
        )
        control = Control(before, request, _site(call))
        answer = OPERATIONS[call.name](control)
        if control.state == before:
            return [], answer
        if before.clusters and not control.state.clusters:
            while catalog.view.rows(AttributeListRow):
                await change_catalog(call, remove_lists)
        write = update if before.version else insert
        return [write(replace(control.state, version=before.version + 1))], answer

    async def remove_lists() -> WritePlan[None]:
        return list(
            map(remove, list(catalog.view.rows(AttributeListRow).values())[:REMOVED_TOGETHER])
        ), None

    return await change_catalog(call, plan)


class Dax(Implementation):
    """DAX's control API in one router."""

    handlers = dict.fromkeys(OPERATIONS, _handle)

    async def decode(self, call: ServiceCall) -> Request:
        """See `Implementation`."""
        return decode_request(call.body)

    async def authorise(self, call: ServiceCall) -> None:
        """Require the operation on each cluster that it works on, or else on `*`."""
        request, prefix = (
            call.request,
            cluster_arn(call.services.region, call.services.account_id, ""),
        )
        if call.name == "DescribeClusters":
            resources = [prefix + name for name in request.ClusterNames or "*"]
        elif call.name in ("ListTags", "TagResource", "UntagResource"):
            resources = [request.ResourceName]
        else:
            resources = [
                prefix + request.ClusterName
                if call.name.endswith(("Cluster", "Factor", "Node"))
                else "*"
            ]
        for resource in resources:
            require(call, f"dax:{call.name}", resource)
        if call.name == "CreateCluster" and call.services.dax.acts_as_role and request.IamRoleArn:
            # Otherwise whoever may create a cluster could use the permissions of any role that trusts DAX.
            require(
                call, "iam:PassRole", request.IamRoleArn, {"iam:passedtoservice": SERVICE_PRINCIPAL}
            )
