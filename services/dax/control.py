"""The operations of DAX's control API. Every change holds at once. Error codes are the service model's."""

import re
from collections import Counter
from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace
from itertools import cycle
from string import ascii_lowercase
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

import msgspec

from catalog.dax.rows import (
    DEFAULT_PARAMETER_GROUP,
    DEFAULT_SUBNET_GROUP,
    DEFAULT_TTL_MS,
    ITEM_TTL,
    QUERY_TTL,
    DaxCluster,
    DaxConfiguration,
    ParameterGroup,
    SubnetGroup,
    cluster_arn,
)
from datamodel.listings import Listing, if_more
from services.dax.requests import DaxFault, Request, invalid

Members: TypeAlias = dict[str, Any]
_Resource = TypeVar("_Resource")

TAGS_MAX: Final = 50
"""AWS's limit for the tags of one resource."""
EVENTS_MAX: Final = 100
"""How many of the newest events DescribeEvents can show. They are kept in the configuration's one row."""
ROW_BYTES_MAX: Final = 256 << 10
"""The largest configuration without its events. With them, it must fit into an item of 400 KB."""

_NAME: Final = re.compile(r"(?=.{1,255}\Z)[a-z](-?[a-z0-9])*")
_PARAMETERS: Final = {
    QUERY_TTL: "Duration in milliseconds for queries to remain cached",
    ITEM_TTL: "Duration in milliseconds for records to remain valid in cache",
}


class Site(NamedTuple):
    """Where and when a request is served. `host` and `ports` are where its client can reach DAX."""

    region: str
    account_id: str
    now_ms: int
    host: str
    ports: range
    has_tls: bool


def _find(kind: str, known: Mapping[str, _Resource], name: str) -> _Resource:
    if name not in known:
        raise DaxFault(f"{kind}NotFoundFault", f"{kind} {name} not found.")
    return known[name]


def _check_new(kind: str, known: Mapping[str, object], name: str) -> None:
    if name in known:
        raise DaxFault(f"{kind}AlreadyExistsFault", f"{kind} {name} already exists.")
    if not _NAME.fullmatch(name):
        raise invalid(
            f"{kind}Name must begin with a letter, and have only letters, digits and single hyphens."
        )


class Control:
    """One request. Each public method is the operation of that name: it changes `state`, and returns the answer."""

    def __init__(self, state: DaxConfiguration, request: Request, site: Site) -> None:
        self.state = deepcopy(state)
        self._request, self._site = request, site

    # --- clusters ---

    def create_cluster(self) -> Members:
        """Give a new cluster the first free port."""
        request, clusters, site = self._request, self.state.clusters, self._site
        request.require("NodeType", "ReplicationFactor", "IamRoleArn")
        _check_new("Cluster", clusters, request.ClusterName)
        free = set(range(len(site.ports))) - {each.port_index for each in clusters.values()}
        if not free:
            message = f"Each cluster needs one of the routers' --dax-ports, and they have {len(site.ports)}."
            raise DaxFault("ClusterQuotaForCustomerExceededFault", message)
        needs_tls = request.ClusterEndpointEncryptionType == "TLS"
        if needs_tls and not site.has_tls:
            raise DaxFault(
                "InvalidParameterCombinationException",
                "An encrypted endpoint needs routers with --tls.",
            )
        subnets = request.SubnetGroupName or DEFAULT_SUBNET_GROUP
        _find("SubnetGroup", self.state.subnet_groups, subnets)
        is_encrypted = request.SSESpecification is not None and request.SSESpecification.Enabled
        members = {
            name: getattr(request, name) for name in ("NodeType", "IamRoleArn", "NetworkType")
        } | {
            "PreferredMaintenanceWindow": "sun:05:00-sun:06:00",
            "SecurityGroups": [],
            "SSEDescription": {"Status": "ENABLED" if is_encrypted else "DISABLED"},
        }
        cluster = clusters[request.ClusterName] = DaxCluster(
            request.ClusterName,
            min(free),
            site.now_ms,
            DEFAULT_PARAMETER_GROUP,
            subnets,
            needs_tls,
            {},
            members,
        )
        self._add_nodes(cluster, request.ReplicationFactor)
        self._configure(cluster)
        self._tag(cluster)
        return self._changed(cluster, "Cluster created", "creating")

    def describe_clusters(self) -> Members:
        """Show the named clusters, or all."""
        known = self.state.clusters
        found = {
            name: self._shown(_find("Cluster", known, name), "available")
            for name in self._request.ClusterNames or known
        }
        return self._page("Clusters", found)

    def update_cluster(self) -> Members:
        """Change the members that the request has."""
        self._configure(self._cluster())
        return self._changed(self._cluster(), "Cluster modified")

    def increase_replication_factor(self) -> Members:
        """Show more nodes."""
        cluster = self._cluster()
        if self._request.NewReplicationFactor <= len(cluster.nodes):
            raise invalid("NewReplicationFactor must be greater than the current number of nodes.")
        self._add_nodes(cluster, self._request.NewReplicationFactor)
        return self._changed(cluster, "Nodes added")

    def decrease_replication_factor(self) -> Members:
        """Show fewer nodes: without the named ones, then those in the named zones, then the newest."""
        request, nodes = self._request, self._cluster().nodes
        if (
            not 0
            < request.NewReplicationFactor
            <= len(nodes) - max(len(request.NodeIdsToRemove), 1)
        ):
            raise invalid("NewReplicationFactor must be less than the current number of nodes.")
        for each in request.NodeIdsToRemove:
            _find("Node", nodes, each)
            del nodes[each]
        for each in sorted(nodes, key=lambda it: nodes[it] in request.AvailabilityZones)[
            request.NewReplicationFactor :
        ]:
            del nodes[each]
        return self._changed(self._cluster(), "Nodes removed")

    def reboot_node(self) -> Members:
        """Empty the caches."""
        _find("Node", self._cluster().nodes, self._request.NodeId)
        self.state = replace(self.state, generation=self.state.generation + 1)
        return self._changed(self._cluster(), "Node restarted")

    def delete_cluster(self) -> Members:
        """Free a cluster's port, and empty the caches."""
        self.state = replace(self.state, generation=self.state.generation + 1)
        return self._changed(
            self.state.clusters.pop(self._cluster().name), "Cluster deleted", "deleting"
        )

    def _cluster(self) -> DaxCluster:
        return _find("Cluster", self.state.clusters, self._request.ClusterName)

    def _add_nodes(self, cluster: DaxCluster, count: int) -> None:
        zones = cycle(
            self._request.AvailabilityZones or [self._site.region + each for each in "abc"]
        )
        for name in (f"{cluster.name}-{letter}" for letter in ascii_lowercase):
            if len(cluster.nodes) < count and name not in cluster.nodes:
                cluster.nodes[name] = next(zones)

    def _configure(self, cluster: DaxCluster) -> None:
        request, members = self._request, cluster.members
        if request.ParameterGroupName:
            self._parameter_group()
            cluster.parameter_group = request.ParameterGroupName
        for name in ("Description", "PreferredMaintenanceWindow"):
            if getattr(request, name) is not None:
                members[name] = getattr(request, name)
        if (ids := request.SecurityGroupIds) is not None:
            members["SecurityGroups"] = [
                {"SecurityGroupIdentifier": each, "Status": "active"} for each in ids
            ]
        if request.NotificationTopicArn:
            members["NotificationConfiguration"] = {
                "TopicArn": request.NotificationTopicArn,
                "TopicStatus": "active",
            }
        if request.NotificationTopicStatus and "NotificationConfiguration" in members:
            members["NotificationConfiguration"]["TopicStatus"] = request.NotificationTopicStatus

    def _changed(self, cluster: DaxCluster, message: str, status: str = "modifying") -> Members:
        self._note("CLUSTER", cluster.name, message)
        return {"Cluster": self._shown(cluster, status)}

    def _shown(self, cluster: DaxCluster, status: str) -> Members:
        site = self._site
        port, host = (
            site.ports.start + cluster.port_index,
            f"[{site.host}]" if ":" in site.host else site.host,
        )
        endpoint = {
            "Address": site.host,
            "Port": port,
            "URL": f"{'daxs' if site.has_tls else 'dax'}://{host}:{port}",
        }
        node = {
            "Endpoint": endpoint,
            "NodeCreateTime": cluster.created_ms / 1000,
            "NodeStatus": "available",
            "ParameterGroupStatus": "in-sync",
        }
        return cluster.members | {
            "ClusterName": cluster.name,
            "ClusterArn": cluster_arn(site.region, site.account_id, cluster.name),
            "Status": status,
            "ClusterDiscoveryEndpoint": endpoint,
            "ClusterEndpointEncryptionType": "TLS" if cluster.needs_tls else "NONE",
            "TotalNodes": len(cluster.nodes),
            "ActiveNodes": len(cluster.nodes),
            "Nodes": [
                node | {"NodeId": name, "AvailabilityZone": zone}
                for name, zone in cluster.nodes.items()
            ],
            "SubnetGroup": cluster.subnet_group,
            "ParameterGroup": {
                "ParameterGroupName": cluster.parameter_group,
                "ParameterApplyStatus": "in-sync",
                "NodeIdsToReboot": [],
            },
        }

    # --- tags ---

    def list_tags(self) -> Members:
        """Show a cluster's tags."""
        tags = self._tagged().tags
        return self._page("Tags", {key: {"Key": key, "Value": tags[key]} for key in tags})

    def tag_resource(self) -> Members:
        """Add or replace tags."""
        self._tag(self._tagged())
        self._note("CLUSTER", self._tagged().name, "Tags added")
        return self.list_tags()

    def untag_resource(self) -> Members:
        """Remove tags."""
        tags = self._tagged().tags
        for key in set(self._request.TagKeys):
            _find("Tag", tags, key)
            del tags[key]
        return self.list_tags()

    def _tagged(self) -> DaxCluster:
        arn, prefix = (
            self._request.ResourceName,
            cluster_arn(self._site.region, self._site.account_id, ""),
        )
        if not arn.startswith(prefix):
            raise DaxFault("InvalidARNFault", f"ResourceName must begin with {prefix}")
        return _find("Cluster", self.state.clusters, arn.removeprefix(prefix))

    def _tag(self, cluster: DaxCluster) -> None:
        cluster.tags |= {tag.Key: tag.Value for tag in self._request.Tags}
        if len(cluster.tags) > TAGS_MAX:
            raise DaxFault("TagQuotaPerResourceExceeded", f"A cluster has at most {TAGS_MAX} tags.")

    # --- parameter groups ---

    def create_parameter_group(self) -> Members:
        """Add a group with the default values."""
        name = self._request.ParameterGroupName
        _check_new("ParameterGroup", self.state.parameter_groups, name)
        self.state.parameter_groups[name] = ParameterGroup(self._request.Description or "")
        self._note("PARAMETER_GROUP", name, "Parameter group created")
        return {"ParameterGroup": self._shown_parameter_group(name)}

    def describe_parameter_groups(self) -> Members:
        """Show the named groups, or all."""
        names = self._request.ParameterGroupNames or self.state.parameter_groups
        return self._page(
            "ParameterGroups", {name: self._shown_parameter_group(name) for name in names}
        )

    def update_parameter_group(self) -> Members:
        """Set times to live. They also hold for what is cached already."""
        name, group = self._request.ParameterGroupName, self._parameter_group()
        if name == DEFAULT_PARAMETER_GROUP:
            raise invalid("The default parameter group cannot be modified.")
        for each in self._request.ParameterNameValues:
            if each.ParameterName not in _PARAMETERS or not re.fullmatch(
                "[0-9]{1,18}", each.ParameterValue
            ):
                raise invalid(
                    f"The parameters are {ITEM_TTL} and {QUERY_TTL}, each a whole number from 0."
                )
            group.values[each.ParameterName] = int(each.ParameterValue)
        self._note("PARAMETER_GROUP", name, "Parameter group modified")
        return {"ParameterGroup": self._shown_parameter_group(name)}

    def delete_parameter_group(self) -> Members:
        """Remove a group that no cluster uses."""
        name = self._request.ParameterGroupName
        self._parameter_group()
        if name in (
            DEFAULT_PARAMETER_GROUP,
            *(each.parameter_group for each in self.state.clusters.values()),
        ):
            raise DaxFault("InvalidParameterGroupStateFault", f"Parameter group {name} is in use.")
        del self.state.parameter_groups[name]
        return {"DeletionMessage": f"Parameter group {name} has been deleted."}

    def describe_parameters(self) -> Members:
        """Show a group's values."""
        return self._parameters(self._parameter_group().values)

    def describe_default_parameters(self) -> Members:
        """Show the default values."""
        return self._parameters({})

    def _parameter_group(self) -> ParameterGroup:
        return _find(
            "ParameterGroup", self.state.parameter_groups, self._request.ParameterGroupName
        )

    def _shown_parameter_group(self, name: str) -> Members:
        group = _find("ParameterGroup", self.state.parameter_groups, name)
        return {"ParameterGroupName": name, "Description": group.description}

    def _parameters(self, values: Mapping[str, int]) -> Members:
        shown = [
            {
                "ParameterName": name,
                "ParameterValue": str(values.get(name, DEFAULT_TTL_MS)),
                "Description": description,
                "Source": "user" if name in values else "system",
                "ParameterType": "DEFAULT",
                "DataType": "integer",
                "AllowedValues": "0-",
                "IsModifiable": "TRUE",
                "ChangeType": "IMMEDIATE",
            }
            for name, description in _PARAMETERS.items()
        ]
        wanted = (each for each in shown if self._request.Source in ("", each["Source"]))
        return self._page("Parameters", {each["ParameterName"]: each for each in wanted})

    # --- subnet groups ---

    def create_subnet_group(self) -> Members:
        """Add a group of any subnet ids."""
        request, name = self._request, self._request.SubnetGroupName
        request.require("SubnetIds")
        _check_new("SubnetGroup", self.state.subnet_groups, name)
        self.state.subnet_groups[name] = SubnetGroup(request.Description or "", request.SubnetIds)
        self._note("SUBNET_GROUP", name, "Subnet group created")
        return {"SubnetGroup": self._shown_subnet_group(name)}

    def describe_subnet_groups(self) -> Members:
        """Show the named groups, or all."""
        names = self._request.SubnetGroupNames or self.state.subnet_groups
        return self._page("SubnetGroups", {name: self._shown_subnet_group(name) for name in names})

    def update_subnet_group(self) -> Members:
        """Change the members that the request has."""
        request, name = self._request, self._request.SubnetGroupName
        group = _find("SubnetGroup", self.state.subnet_groups, name)
        group.subnet_ids = request.SubnetIds or group.subnet_ids
        if request.Description is not None:
            group.description = request.Description
        self._note("SUBNET_GROUP", name, "Subnet group modified")
        return {"SubnetGroup": self._shown_subnet_group(name)}

    def delete_subnet_group(self) -> Members:
        """Remove a group that no cluster uses."""
        name = self._request.SubnetGroupName
        _find("SubnetGroup", self.state.subnet_groups, name)
        if name in (
            DEFAULT_SUBNET_GROUP,
            *(each.subnet_group for each in self.state.clusters.values()),
        ):
            raise DaxFault("SubnetGroupInUseFault", f"Subnet group {name} is in use.")
        del self.state.subnet_groups[name]
        return {"DeletionMessage": f"Subnet group {name} has been deleted."}

    def _shown_subnet_group(self, name: str) -> Members:
        group = _find("SubnetGroup", self.state.subnet_groups, name)
        subnets = [{"SubnetIdentifier": each} for each in group.subnet_ids]
        return {"SubnetGroupName": name, "Description": group.description, "Subnets": subnets}

    # --- events ---

    def describe_events(self) -> Members:
        """Show the changes of a time span."""
        request = self._request
        end = self._site.now_ms / 1000 if request.EndTime is None else request.EndTime
        start = end - 60 * request.Duration if request.StartTime is None else request.StartTime
        events = [
            each
            for each in self.state.events
            if start <= each["Date"] <= end
            and request.SourceName.lower() in ("", each["SourceName"])
            and request.SourceType in ("", each["SourceType"])
        ]
        # Events have no ids. Their content is their key, and those that are wholly alike are numbered.
        found, seen = {}, Counter[str]()
        for each in events:
            content = "{Date:018.3f} {SourceName} {Message}".format_map(each)
            seen[content] += 1
            found[f"{content} {seen[content]}"] = each
        return self._page("Events", found)

    def _note(self, kind: str, name: str, message: str) -> None:
        """Record a change, and refuse it if the row would grow too large."""
        if len(msgspec.json.encode(replace(self.state, events=[]))) > ROW_BYTES_MAX:
            raise DaxFault(
                "ServiceQuotaExceededException", "There are too many DAX groups and tags."
            )
        event = {
            "SourceType": kind,
            "SourceName": name,
            "Message": message,
            "Date": self._site.now_ms / 1000,
        }
        self.state.events[:] = [*self.state.events, event][-EVENTS_MAX:]

    def _page(self, member: str, found: Mapping[str, object]) -> Members:
        listing = Listing(member, lambda: invalid("The NextToken is not valid."))
        page, token = listing.page(found, self._request.NextToken or None, self._request.MaxResults)
        return {member: page, **if_more("NextToken", token)}


OPERATIONS: Final = {
    name.title().replace("_", ""): method
    for name, method in vars(Control).items()
    if not name.startswith("_")
}
