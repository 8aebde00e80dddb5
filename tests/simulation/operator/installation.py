"""One encrypted cluster as its operator and its applications reach it: by the command, and by AWS's APIs."""

import json
from dataclasses import replace
from urllib.parse import urlencode

from admin.control.access import rotation
from admin.control.backups import publisher
from admin.control.encryption import key_checks, reconciler
from admin.triggers.context import TriggerOptions
from admin.triggers.delivery import lane
from datamodel.api import lambda_routes
from datamodel.signatures.claims import SignedRequest
from router.context import RequestContext
from router.services.kms import keys
from runtime.settings.listeners import DaxOptions
from storagenode.groups import restarts
from storagenode.snapshots import installing, snapshot_sending, snapshots
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.faults import Fate
from tests.simulation.operator.terminal import Terminal
from tests.simulation.parts import wait

SETTLE_S = 60.0
"""Whatever the cluster has to do is done within this time, once nothing is broken."""
TRIGGERS = TriggerOptions(hosts="function", endpoints="kinesis=http://kinesis")
DAX = DaxOptions(ports=range(8111, 8113), address="dax")
SMALL = (
    (reconciler, "INTERVAL_S", 2.0),
    (key_checks, "RETRY_S", 0.5),
    (rotation, "INTERVAL_S", 0.5),
    (rotation, "ANNOUNCE_S", 1.0),
    (publisher, "MISSING_S_MAX", 8.0),
    (lane, "BACKOFF_S_MAX", 2.0),
    (keys, "DAY_MS", 100),  # a KMS key is gone within a second of the operator's order
    # Other simulations run these workers all the time. Here they would only cost time.
    (processes, "SCRUB_INTERVAL_S", 4000.0),
    (processes, "SHARD_AGE_S", 4000.0),
    (processes, "TTL_INTERVAL_S", 20.0),
    (processes, "FILES_CHECK_S", 20.0),
    (processes, "BACKFILL_RATES", (1000.0, 1000.0)),
    (restarts, "FILLER_RECORDS", 200),
    (snapshot_sending, "CHUNK_BYTES", 1 << 16),
    (installing, "BUFFER_BYTES", 1 << 16),
    (snapshots, "DELETE_BATCH_KEYS", 1000),
)


class Crashes(Fate):
    """Storage nodes and admins die now and then, in the middle of whatever the operator has begun."""

    def kinds(self):
        return (0.03, self._crash), (0.03, self._kill_admin), (0.1, self._reset)

    def _at_sync(self, node):
        pass

    def _kill_admin(self):
        (admin,) = self._cluster.admins
        if admin.is_running and admin.product.lease.is_held:
            took_effect("the acting admin died amid the operator's steps")
        admin.end(machine=False)
        self._later(admin)


class RoutedRequest(RequestContext):
    """A request with a path, which is where Lambda's API has some of its members."""

    __slots__ = ("route",)

    def signed_request(self, body):
        method, path = self.route.encode().split()
        return SignedRequest(method, path, b"", {}, {}, b"", 0.0)


class Installation:
    """Three storage nodes, a router and an admin, which all read the list `key_file`."""

    def __init__(self, world, directory, network, site, key_file):
        self.world, self.region = world, site.region
        self.cluster = cluster = Cluster(world, directory, site, network)
        self.nodes, (self.router,), (self.admin,) = cluster.nodes, cluster.routers, cluster.admins
        for node in self.nodes:
            node.encrypts, node.master_keys = True, key_file.copy
            node.send_at_once()
        access = replace(self.router.options.access, master_keys=key_file.copy)
        self.router.options = replace(self.router.options, access=access, dax=DAX)
        self.admin.options = replace(
            self.admin.options, access=access, triggers=TRIGGERS, on_demand_partitions=1
        )
        self.terminal = Terminal(cluster)
        self.quorate = self.terminal.quorate
        self.crashes = Crashes(cluster)
        self.wait(0.5)
        self.call("ListTables")
        self.await_admin()

    def await_admin(self):
        self.until(lambda: self.quorate("backups", is_logged=False).code, "no-admin")

    def wait(self, seconds):
        self.world.run(self.world.now + seconds)

    def until(self, why_not, kind):
        """Wait until `why_not` returns nothing. What it still returns after `SETTLE_S` is a violation."""
        wait(self.world, why_not, kind, SETTLE_S)

    def keep_down(self, process):
        """End a process with its machine. Nothing starts it again but `bring_up`."""
        process.end(machine=True)
        process.restart = lambda: None

    def bring_up(self, process):
        vars(process).pop("restart", None)
        process.restart()

    def destroy(self):
        self.crashes.is_on = False
        for process in self.cluster.processes:
            self.keep_down(process)

    # --- AWS's APIs ---

    def attempt(self, operation, **members):
        """Send one request, and return its status and its answer. `Service.Name` is of another service."""
        service, _, name = operation.rpartition(".")
        context = RoutedRequest(b"0" * 52)
        context.route = "POST /"
        if service == "Lambda":
            context.route = lambda_routes.PROTOCOL.routes[name].request.format(**members)
        body = json.dumps(members)
        if service == "IAM":
            body = urlencode(members | {"Action": name, "Version": "2010-05-08"})
        replies, life = [], self.router.life
        self.router.post(
            lambda: self.router.product.dispatch(
                operation, body.encode(), context, lambda *reply: replies.append(reply)
            )
        )
        self.world.run(self.world.now + SETTLE_S, lambda: bool(replies) or self.router.life != life)
        if not replies:
            if self.router.life == life:
                self.world.violate("no-reply", operation)
            # A router starts again if it suspects the cluster's history. The client loses its connection.
            replies.append((500, b"{}"))
        ((status, answer),) = replies
        return status, answer.decode() if service == "IAM" else json.loads(answer or "{}")

    def call(self, operation, *, is_done=(), may_last=(), **members):
        """Repeat a request until it succeeds. A refusal with a word of `is_done` says that one has worked.

        A refusal with a word of `may_last` need not end. If it does not, None is returned.
        """
        deadline = self.world.now + SETTLE_S
        while True:
            status, answer = self.attempt(operation, **members)
            if status < 300 or any(word in str(answer) for word in is_done):
                return answer
            if self.world.now > deadline:
                if any(word in str(answer) for word in may_last):
                    return None
                self.world.violate("not-served", (self.router.name, operation, members, answer))
            self.wait(0.3)

    def tables(self):
        """Return the description of each table, by name."""
        names = self.call("ListTables")["TableNames"]
        answers = (self.call("DescribeTable", TableName=n, is_done=["NotFound"]) for n in names)
        return {each["Table"]["TableName"]: each["Table"] for each in answers if "Table" in each}

    def id_of(self, table):
        return self.router.product.catalog.view.tables[table].table_id

    def keys_in(self, table):
        page = self.call("Scan", TableName=table, ConsistentRead=True)
        assert "LastEvaluatedKey" not in page
        return {item["pk"]["S"] for item in page["Items"]}
