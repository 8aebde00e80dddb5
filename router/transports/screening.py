"""Checks a signature before a body is inflated or translated. A caller without a key must not cause that work.

A request that is refused here goes to the dispatcher with an empty body. The dispatcher refuses it again, and
words, counts and records that as usual. Nothing is admitted here.
"""

import asyncio
from collections.abc import Callable

from catalog.access_rows import AuthMode
from datamodel.errors import DynamoDBError, ServiceUnavailableError
from router.access_control import AccessControl
from router.context import Caller, RequestContext
from router.services.table import DYNAMODB, service_of


def _enforces(access: AccessControl[Caller] | None) -> bool:
    return access is not None and access.mode is AuthMode.ENFORCE and access.mode_known.is_set()


class Screen:
    """The early check of one router's transports.

    Attributes:
        access: Returns the present router's access control. With None, nobody is refused.
        access_for: Returns the one that will judge a request. It differs only where a port serves several regions.
    """

    def __init__(
        self,
        access: Callable[[], AccessControl[Caller] | None],
        access_for: Callable[[RequestContext], AccessControl[Caller] | None],
    ) -> None:
        self.access, self.access_for = access, access_for
        self._tasks: set[asyncio.Task[None]] = set()  # at most one for each request in flight

    @classmethod
    def off(cls) -> "Screen":
        """Return a screen that refuses nobody, for a server that has no access control behind it."""
        return cls(lambda: None, lambda _: None)

    @property
    def is_open(self) -> bool:
        """Whether the router checks no signatures."""
        access = self.access()
        return access is None or access.is_open

    async def refuses(self, operation: str, context: RequestContext) -> bool:
        """Return whether the dispatcher will refuse the signature. The context must hold the signed payload."""
        access = self.access_for(context)
        if access is None or not _enforces(access):
            return False
        service = (service_of(operation) or DYNAMODB).signing_name
        try:
            await access.authenticator.authenticate(context.signed_request(b""), service)
        except DynamoDBError as error:
            return _enforces(access) and not isinstance(error, ServiceUnavailableError)
        return False

    def check(self, operation: str, context: RequestContext, then: Callable[[bool], None]) -> None:
        """Call `then` with the result of `refuses`, at once if the screen is off."""
        if not _enforces(self.access_for(context)):
            then(False)
            return

        async def run() -> None:
            then(await self.refuses(operation, context))

        task = asyncio.get_running_loop().create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
