"""A stand-in for one Kafka broker, which the real librdkafka talks to.

librdkafka's own mock cluster has no limit on sizes, no SASL, no delay in creating a topic, and fences nobody. The
rules here are Kafka's: the limit applies to a batch, a producer's sequence has no gaps, and with KRaft a topic that
is being created is unknown. Initialising a transactional id raises its epoch and aborts its open transaction. The
coordinator refuses an older epoch at once, but the partition only after it has got a message or a marker of a newer
one. Every topic has one partition.
"""

import socket
import struct
import threading
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from io import BytesIO
from itertools import count
from socketserver import StreamRequestHandler, ThreadingTCPServer

PRODUCE, METADATA, SASL_HANDSHAKE, API_VERSIONS, INIT_PRODUCER_ID, SASL_AUTHENTICATE = (
    0,
    3,
    17,
    18,
    22,
    36,
)
FIND_COORDINATOR, ADD_PARTITIONS, END_TRANSACTION = 10, 24, 26
FETCH = 1  # librdkafka writes batches of the current format only to a broker that offers this too
VERSIONS = {
    PRODUCE: 3,
    FETCH: 4,
    METADATA: 4,
    SASL_HANDSHAKE: 1,
    API_VERSIONS: 3,
    INIT_PRODUCER_ID: 0,
    FIND_COORDINATOR: 1,
    ADD_PARTITIONS: 0,
    END_TRANSACTION: 0,
    SASL_AUTHENTICATE: 0,
}
UNKNOWN_TOPIC, TOO_LARGE, OUT_OF_ORDER, OLD_EPOCH, WRONG_PASSWORD = 3, 10, 45, 47, 58
NO_COORDINATOR, ID_FORBIDDEN, UNKNOWN = 15, 53, -1


def _string(text):
    return struct.pack(">h", len(text)) + text


class _Reader(BytesIO):
    def fields(self, layout):
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def sized(self, layout="h"):
        return self.read(max(self.fields(layout)[0], 0))

    def varint(self):
        number = 0
        for shift in count(0, 7):
            (byte,) = self.read(1)
            number |= (byte & 127) << shift
            if byte < 128:
                break
        return number >> 1 ^ -(number & 1)

    def record(self):
        record = _Reader(self.read(self.varint()))
        record.read(1), record.varint(), record.varint()  # attributes, time and offset
        key = record.read(record.varint())
        return key, None if (size := record.varint()) < 0 else record.read(size)


@dataclass
class _Transactions:
    """What the coordinator knows of a transactional id. `open` has the messages of its open transaction."""

    producer: int
    epoch: int = -1
    timeout_ms: int = 0
    open: list | None = None


class Broker(ThreadingTCPServer):
    """The server, on a free port of loopback.

    Attributes:
        written: The keys and values in the log, of all topics, as a consumer of uncommitted messages gets them.
        committed: Those of committed transactions.
        fenced: How many batches and requests were refused for their epoch.
        transactions: By transactional id.
        versions: The newest version of each request that it takes.
        coordinator_error: The error code for every request to find a coordinator or to initialise an id.
        refusals: The error code for every request of a kind, of the four that a transaction needs.
        commits: How many transactions were committed.
        hides_next_commit: Whether the next commit takes effect, but is answered with an error.
        on_request: Called with each request's kind and its client's id. It may block, or return True to lose it.
        batch_bytes_max: The topic's `max.message.bytes`.
        unknown_for: So many requests for a topic's metadata find none.
        password: Of SASL PLAIN.
        holds_next: Whether the next batch goes to `held` without an answer, as if it were stuck in the network.
        fails_next: An error code for the next batch.
        tls: A server's context, if connections have TLS.
    """

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = "{}:{}".format(*self.server_address)
        self.written, self.held, self.links = [], [], []
        self.batch_bytes_max, self.unknown_for, self.password = 1_048_588, 0, b""
        self.holds_next, self.fails_next, self.tls = False, 0, None
        self.committed, self.transactions, self.versions = [], {}, dict(VERSIONS)
        self.coordinator_error, self.on_request = 0, lambda _api, _client: False
        self.fenced, self.commits, self.refusals, self.hides_next_commit = 0, 0, {}, False
        self._producers, self._ids, self._lock = {}, count(1), threading.Lock()

    def finish_request(self, request, client_address):
        with (
            suppress(OSError),  # a client may refuse the certificate
            self.tls.wrap_socket(request, server_side=True) if self.tls else request as link,
        ):
            super().finish_request(link, client_address)

    def append(self, batch):
        """Write a batch, or return why not."""
        if len(batch) > self.batch_bytes_max:
            return TOO_LARGE
        records = _Reader(batch[43:])
        producer, epoch, first, length = records.fields("qhii")
        with self._lock:
            newest, expected = self._producers.get(producer, (epoch, first))
            if epoch < newest:
                self.fenced += 1
                return OLD_EPOCH
            if epoch == newest and first < expected:
                return 0  # a retry of what is written
            if first != (expected if epoch == newest else 0):
                return OUT_OF_ORDER
            self._producers[producer] = epoch, first + length
            self.written += (messages := [records.record() for _ in range(length)])
            for each in self.transactions.values():
                if (each.producer, each.epoch) == (producer, epoch) and each.open is not None:
                    each.open += messages
        return 0

    def _initialise(self, request):
        name, (timeout_ms,) = request.sized().decode(), request.fields("i")
        if not name:
            return 0, next(self._ids), 0
        if error := self.coordinator_error or self.refusals.get(INIT_PRODUCER_ID):
            return error, -1, -1
        known = self.transactions.setdefault(name, _Transactions(next(self._ids)))
        known.epoch, known.timeout_ms = known.epoch + 1, timeout_ms
        if known.open is not None:
            known.open, self._producers[known.producer] = None, (known.epoch, 0)
        return 0, known.producer, known.epoch

    def _coordinate(self, api, request):
        known, (_, epoch) = self.transactions[request.sized().decode()], request.fields("qh")
        error = OLD_EPOCH if epoch != known.epoch else 0
        self.fenced += bool(error)
        error = error or self.refusals.get(api, 0)
        if api == ADD_PARTITIONS:
            if not error and known.open is None:
                known.open = []
            request.fields("i")
            return (
                struct.pack(">ii", 0, 1)
                + _string(request.sized())
                + struct.pack(">iih", 1, 0, error)
            )
        if not error and known.open is not None:
            if request.fields("?")[0]:
                self.commits += 1
                self.committed += known.open
                error, self.hides_next_commit = UNKNOWN if self.hides_next_commit else 0, False
            known.open = None
        return struct.pack(">ih", 0, error)

    def answer(self, api, request):
        if api == API_VERSIONS:
            offers = b"".join(
                struct.pack(">hhhx", key, 0, most) for key, most in self.versions.items()
            )
            return struct.pack(">hb", 0, len(self.versions) + 1) + offers + bytes(5)
        if api == INIT_PRODUCER_ID:
            with self._lock:
                return struct.pack(">ihqh", 0, *self._initialise(request))
        if api in (ADD_PARTITIONS, END_TRANSACTION):
            with self._lock:
                return self._coordinate(api, request)
        if api == FIND_COORDINATOR:
            host, port = self.server_address
            found = struct.pack(">ihhi", 0, self.coordinator_error, -1, 1)
            return found + _string(host.encode()) + struct.pack(">i", port)
        if api == SASL_HANDSHAKE:
            return struct.pack(">hi", 0, 1) + _string(b"PLAIN")
        if api == SASL_AUTHENTICATE:
            if request.sized("i").rpartition(b"\0")[2] == self.password:
                return bytes(8)
            said = _string(b"Authentication failed: Invalid username or password")
            return struct.pack(">h", WRONG_PASSWORD) + said + bytes(4)
        return self._metadata(request) if api == METADATA else self._produce(request)

    def _metadata(self, request):
        topics = [request.sized() for _ in range(request.fields("i")[0])]
        host, port = self.server_address
        answer = (
            struct.pack(">iii", 0, 1, 1) + _string(host.encode()) + struct.pack(">ih", port, -1)
        )
        answer += _string(b"cluster") + struct.pack(">ii", 1, len(topics))
        for topic in topics:
            self.unknown_for -= 1
            if self.unknown_for >= 0:
                answer += struct.pack(">h", UNKNOWN_TOPIC) + _string(topic) + bytes(5)
            else:
                answer += bytes(2) + _string(topic) + struct.pack(">xih6i", 1, 0, 0, 1, 1, 1, 1, 1)
        return answer

    def _produce(self, request):
        request.sized(), request.fields("hii")  # the transaction, acks, the timeout and one topic
        topic, _, batch = request.sized(), request.fields("ii"), request.sized("i")
        if self.holds_next:
            self.holds_next = False
            self.held.append(batch)
            return None
        error, self.fails_next = self.fails_next or self.refusals.get(PRODUCE), 0
        error = error or self.append(batch)
        return struct.pack(">i", 1) + _string(topic) + struct.pack(">iihqqi", 1, 0, error, 0, -1, 0)


class _Handler(StreamRequestHandler):
    disable_nagle_algorithm = True

    def handle(self):
        self.server.links.append(self.connection)
        with suppress(OSError):
            while len(size := self.rfile.read(4)) == 4:
                request = _Reader(self.rfile.read(int.from_bytes(size)))
                api, _, number = request.fields("hhi")
                if self.server.on_request(api, request.sized().decode()):
                    return
                if (answer := self.server.answer(api, request)) is None:
                    self.rfile.read()  # a broker answers a connection's requests in order
                    return
                self.wfile.write(struct.pack(">ii", len(answer) + 4, number) + answer)


@contextmanager
def kafka_broker():
    with Broker() as broker:
        threading.Thread(target=broker.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield broker
        finally:
            broker.shutdown()
            for link in broker.links:
                with suppress(OSError):
                    link.shutdown(socket.SHUT_RDWR)
