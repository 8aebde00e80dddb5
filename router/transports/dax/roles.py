"""The principals as which DAX clusters use tables, if the router has `--dax-acts-as role`."""

from typing import Final

from catalog.dax.rows import SERVICE_PRINCIPAL, DaxCluster, cluster_arn
from catalog.identities.permissions import trusts_service
from catalog.identities.rows import Role
from catalog.identities.sessions import Session, session_principal
from datamodel.errors import AccessDeniedError
from datamodel.policies.principals import Principal
from router.context import Services

SESSION_S: Final = 1
"""A session serves all requests of one second, which share its evaluations. A change of any identity ends it."""


class ClusterRoles:
    """One router's sessions of the clusters' roles. They have no keys, and never leave the process."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._principals: dict[tuple[str, str], Principal] = {}
        self._made_at = (0, 0)

    def principal_of(self, cluster: DaxCluster) -> Principal:
        """Return a session of a cluster's role, named for the cluster.

        Raises:
            AccessDeniedError: The role does not exist, or does not trust DAX.
        """
        now = self._services.access.identities.revision, int(self._services.wall_clock())
        if now != self._made_at:
            self._made_at = now
            self._principals.clear()
        key = cluster.name, cluster.members["IamRoleArn"]
        if key not in self._principals:
            self._principals[key] = self._assume(*key, now_s=now[1])
        return self._principals[key]

    def _assume(self, name: str, role_arn: str, now_s: int) -> Principal:
        services = self._services
        directory = services.access.identities.directory
        role = directory.by_arn(Role, role_arn)
        source = cluster_arn(services.region, services.account_id, name)
        if role is None or not trusts_service(
            role, role_arn, SERVICE_PRINCIPAL, services.account_id, source
        ):
            raise AccessDeniedError(
                f"The DAX cluster {name} cannot assume its role: "
                f"{role_arn} must exist, and trust {SERVICE_PRINCIPAL}"
            )
        session = Session(owner_id=role.id, issued_s=now_s, expires_s=now_s + SESSION_S, name=name)
        principal = session_principal(directory, session, "")
        assert principal is not None, "the role exists"
        return principal
