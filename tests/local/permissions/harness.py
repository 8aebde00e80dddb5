"""A database that enforces policies. Callers come with their principal: signatures are tested elsewhere."""

import asyncio
import json
from contextlib import AsyncExitStack, contextmanager

import uvloop

from datamodel.policies.documents import PolicyKind, parse_policy
from datamodel.policies.principals import Principal, PrincipalKind, root_principal
from quorate._local.flags import flags_of
from router.composition import Router
from router.context import RequestContext
from router.main import options_of
from runtime.settings.setting import ROUTER
from tests.conformance.tables import create_request
from tests.conformance.transports import Outcome
from tests.local.database import HERE, THERE, started

ACCOUNT = "000000000000"
TABLES = f"arn:aws:dynamodb:{HERE}:{ACCOUNT}:table/"
ROOT = root_principal(ACCOUNT)
DENIED = "AccessDeniedException"


def allow(action="*", resource="*", **more):
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def deny(action="*", resource="*", **more):
    return allow(action, resource, **more) | {"Effect": "Deny"}


def only(key, *values):
    return allow(Condition={"ForAllValues:StringLike": {f"dynamodb:{key}": values}})


def document(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def user(*statements, name="ann"):
    return Principal(
        kind=PrincipalKind.USER,
        arn=f"arn:aws:iam::{ACCOUNT}:user/{name}",
        account_id=ACCOUNT,
        user_id="AIDA" + name,
        name=name,
        policies=(parse_policy(document(*statements), PolicyKind.IDENTITY),) if statements else (),
    )


class Context(RequestContext):
    def __init__(self, who):
        super().__init__(b"0" * 52)
        self.who = who

    def signed_request(self, body):
        return self.who

    def claimed_key_id(self):
        return self.who.access_key_id


async def _believe(who, _service):
    return who


class World:
    """Its loop runs only during a call. It is also a transport for transcripts."""

    name = "http"
    shows_empty_lists = True

    def __init__(self, database, run):
        self.database, self.run = database, run
        self.services = database.router(HERE).services
        self.caller = ROOT
        self._users = {}
        self.routers = {}
        for region in (HERE, THERE):
            self._add(region, database.router(region))

    def _add(self, name, router):
        self.routers[name] = router
        authenticator = router.services.access.authenticator
        authenticator.authenticate_at_once = lambda who, *_: who
        authenticator.authenticate = _believe

    @contextmanager
    def lagging_router(self, name):
        """A further router, called like a region. It hears of no change, but can ask the catalog."""

        async def start():
            region = self.database._instance.regions[HERE]
            router = Router(options_of(flags_of(ROUTER, HERE, region._flags)), region._platform)
            router.start()
            await router.catalog.ready()
            await router.catalog.stop()
            return router

        self._add(name, self.run(start()))
        try:
            yield name
        finally:
            self.run(self.routers.pop(name).stop())

    async def ask(self, who, operation, request, region=HERE):
        done = asyncio.get_running_loop().create_future()
        body = (request if isinstance(request, str) else json.dumps(request)).encode()
        self.routers[region].dispatch(
            operation, body, Context(who), lambda *reply: done.set_result(reply)
        )
        status, text = await done
        answer = json.loads(text or b"{}")
        if status == 200:
            return Outcome(answer)
        code = answer.pop("__type").rpartition("#")[2]
        return Outcome(answer, code, answer.pop("message", None) or answer.pop("Message", ""))

    def call(self, who, operation, request, region=HERE):
        return self.run(self.ask(who, operation, request, region))

    def ok(self, operation, region=HERE, **request):
        outcome = self.call(ROOT, operation, request, region)
        assert not outcome.code, outcome
        return outcome.members

    def create(self, name, key_types="S", **more):
        return self.ok("CreateTable", **create_request(name, key_types, **more))["TableDescription"]

    def settle(self):
        """Wait until no region has a job. A job of one region can leave a job, or a changed row, in the other."""
        catalogs = [self.database.router(region).catalog for region in (HERE, THERE)]
        while True:
            for catalog in (*catalogs, catalogs[0]):
                self.run(catalog.catch_up())
            if not any(each.view.jobs for each in catalogs):
                return
            for catalog in catalogs:
                assert self.run(catalog.wait_for(lambda view: not view.jobs, 60))

    def can_send(self, operation, body):
        return True

    def send(self, operation, body):
        if operation != "As":
            return self.call(self.caller, operation, body)
        how = json.loads(body)
        name = how.get("User")
        if name and name not in self._users:
            self._users[name] = user(*how.get("Policy", ()), name=name)
        self.caller = self._users[name] if name else ROOT
        return Outcome()


def denial(outcome):
    """The message of a denial, also of a batch's first statement. None for any other outcome."""
    match outcome.members:
        case {"Responses": [{"Error": {"Code": "AccessDenied", "Message": message}}, *_]}:
            return message
    return outcome.message if outcome.code == DENIED else None


@contextmanager
def running(*more):
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        stack = AsyncExitStack()
        flags = ("--auth=enforce", f"--regions={HERE},{THERE}", *more)
        try:
            yield World(runner.run(stack.enter_async_context(started(*flags))), runner.run)
        finally:
            runner.run(stack.aclose())
