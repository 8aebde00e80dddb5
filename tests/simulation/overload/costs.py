"""The time that work takes on the cores of storage nodes and routers.

The machines are so slow that a hundred requests a second overload them, which keeps a run short. Time is charged
where the product meets the simulator, at the engine, the links and the clients, so no queue of the product can
avoid it.
"""

from catalog.rows import FIRST_USER_TABLE_ID
from proto.wire.link import TcpLink
from proto.wire.messages import Get, GetEach, Query, Write
from tests.simulation.clusters import disk
from tests.simulation.clusters.processes import RouterProcess
from tests.simulation.parts import Part

MESSAGE_S = 0.00005
"""For each message that any process sends."""
GET_S = 0.0005
RECORD_S = 0.001
"""For each item that a page reads or a replica stores."""
ARRIVAL_S = 0.0001
"""For each request that a router gets, also if it refuses it."""


def _is_item(key):
    return key.startswith(disk.DATA) and int.from_bytes(key[1:9]) >= FIRST_USER_TABLE_ID


class Costs(Part):
    """Charges work to the process that does it, from `begin` to `stop`.

    Attributes:
        routing_s: What a router needs to ask a partition, and again to make a successful answer.
    """

    is_on = False

    def __init__(self, world, routing_s):
        self._world, self.routing_s = world, routing_s

    def begin(self):
        self.is_on = True

    def charge(self, seconds):
        if self.is_on and self._world.process is not None:
            self._world.process.compute(seconds)

    def patches(self):
        get, write, send = disk.SimEngine.get, disk.SimEngine.write, TcpLink.send
        take = disk._Cursor.__next__

        def costly_get(engine, key):
            self.charge(GET_S * _is_item(key))
            return get(engine, key)

        def costly_write(engine, mutations, **options):
            batch = list(mutations)
            self.charge(RECORD_S * sum(_is_item(key) for key, _ in batch))
            write(engine, batch, **options)

        def costly_take(cursor):
            pair = take(cursor)
            self.charge(RECORD_S * _is_item(pair[0]))
            return pair

        def costly_send(link, message):
            is_for_table = type(message) in (Get, GetEach, Query, Write) and message.group
            is_routed = is_for_table and isinstance(self._world.process, RouterProcess)
            self.charge(self.routing_s if is_routed else MESSAGE_S)
            send(link, message)

        yield disk.SimEngine, "get", costly_get
        yield disk.SimEngine, "write", costly_write
        yield disk._Cursor, "__next__", costly_take
        yield TcpLink, "send", costly_send
