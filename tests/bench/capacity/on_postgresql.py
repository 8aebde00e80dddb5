"""PostgreSQL with two standbys, of which one must have a commit on disk. Certificates authenticate all connections.

A request is one prepared statement, in one round trip of PostgreSQL's own protocol. Attributes are plain columns.
"""

import os
import pwd
import signal
import ssl
import subprocess
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.bench.capacity.load import Client, Pool
from tests.bench.capacity.system import (
    SERVER,
    STRANGER,
    USER,
    Item,
    System,
    connected,
    context_of,
    create_certificates,
)
from tests.cluster.harness import wait_until
from tests.support.ports import free_ports

PROGRAMS = Path("/opt/quorate-test-tools/postgresql/bin")
"""Where `.ci/install-tools` puts them."""
_SETTINGS = """
listen_addresses = '127.0.0.1'
unix_socket_directories = ''
max_connections = 600
shared_buffers = 256MB
max_wal_size = 4GB
wal_keep_size = 1GB
ssl = on
ssl_cert_file = '../server.crt'
ssl_key_file = '../server.key'
ssl_ca_file = '../trusted.crt'
synchronous_standby_names = 'ANY 1 (*)'
"""
CONSUMER_SETTINGS = """
wal_level = logical
archive_mode = on
archive_command = 'cp %p ../archive/%f'
"""
_ACCESS = "hostssl all,replication all 127.0.0.1/32 cert\n"
_TABLE = f"""
CREATE TABLE items (pk text, sk int, a text, b text, filler text, PRIMARY KEY (pk, sk)) WITH (fillfactor = 80);
CREATE USER {USER};
GRANT SELECT, INSERT, UPDATE ON items TO {USER};
"""
_STATEMENTS = {
    b"get": b"SELECT * FROM items WHERE pk = $1 AND sk = $2",
    b"put": b"INSERT INTO items VALUES ($1, $2, $3, $4, $5)"
    b" ON CONFLICT (pk, sk) DO UPDATE SET a = $3, b = $4, filler = $5",
}
_SSL_REQUEST, _PROTOCOL_3 = (80877103).to_bytes(4), (3 << 16).to_bytes(4)


def message(kind: bytes, body: bytes = b"") -> bytes:
    return kind + (len(body) + 4).to_bytes(4) + body


SYNC, READY = message(b"S"), message(b"Z", b"I")
_ONE_ROW_DONE = tuple(message(b"C", tag) + READY for tag in (b"SELECT 1\0", b"INSERT 0 1\0"))


def execution(statement: bytes, *values: str) -> bytes:
    """Return Bind, Execute and Sync, with parameters and results as text."""
    parameters = b"".join(len(value).to_bytes(4) + value.encode() for value in values)
    bind = b"\0%b\0\0\0%b%b\0\0" % (statement, len(values).to_bytes(2), parameters)
    return message(b"B", bind) + message(b"E", bytes(5)) + SYNC


def _answer_in(received: bytes) -> bytes | None:
    if received.endswith(_ONE_ROW_DONE):
        return received
    return b"" if received.endswith(READY) else None


def ask(connection: ssl.SSLSocket, request: bytes) -> None:
    connection.sendall(request)
    received = b""
    while not received.endswith(READY):
        if not (part := connection.recv(1 << 14)):
            connection.close()
            raise ConnectionRefusedError(received)
        received += part


def _with_children(pid: int) -> list[int]:
    return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]


class Servers:
    """A running primary and its two standbys, with `settings` beside the usual ones."""

    def __init__(self, stack: ExitStack, directory: Path, settings: str) -> None:
        self._directory = directory
        self._ports = free_ports(3)
        self._popen = {"cwd": directory, "env": {"PATH": os.defpath, "TZ": "UTC"}, "text": True}
        create_certificates(directory)
        (directory / "archive").mkdir()
        if os.getuid() == 0:
            self._leave_root()
        print(self._run("postgres", "--version"))
        self._run("initdb", "--no-sync", "--no-locale", "--auth=reject", "-U", SERVER, "data0")
        (directory / "data0/pg_hba.conf").write_text(_ACCESS)
        (directory / "data0/postgresql.conf").write_text(_SETTINGS + settings)
        self._servers = [self._start(stack, 0)]
        for number in (1, 2):
            self._run(
                "pg_basebackup",
                "-R",
                "--no-sync",
                "-cfast",
                f"-Ddata{number}",
                "-d",
                self._address(0),
            )
            self._servers.append(self._start(stack, number))

    def _leave_root(self) -> None:
        """Give the directory to the user nobody, who then runs the programs: PostgreSQL does not run as root."""
        nobody = pwd.getpwnam("nobody")
        for path in (self._directory, *self._directory.iterdir()):
            os.chown(path, nobody.pw_uid, nobody.pw_gid)
        self._popen |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

    def _run(self, program: str, *arguments: str) -> str:
        return subprocess.check_output(
            [PROGRAMS / program, *arguments], timeout=120, **self._popen
        ).strip()

    def _address(self, number: int) -> str:
        return (
            f"host=127.0.0.1 port={self._ports[number]} dbname=postgres user={SERVER}"
            f" sslmode=verify-full sslrootcert={self._directory}/trusted.crt"
            f" sslcert={self._directory}/{SERVER}.crt sslkey={self._directory}/{SERVER}.key"
        )

    def _sql(self, text: str, number: int = 0) -> str:
        return self._run("psql", "-XAtc", text, self._address(number))

    def _start(self, stack: ExitStack, number: int) -> int:
        log = self._directory / f"log{number}"
        command = [PROGRAMS / "postgres", f"-Ddata{number}", f"-p{self._ports[number]}"]
        with log.open("w") as output:
            server = stack.enter_context(subprocess.Popen(command, stderr=output, **self._popen))
        stack.callback(server.send_signal, signal.SIGQUIT)

        def is_ready() -> bool:
            assert server.poll() is None, log.read_text()
            return "ready to accept" in log.read_text()

        wait_until(is_ready, 120, "PostgreSQL ready")
        return server.pid

    def _log_in(self, tls: ssl.SSLContext, user: str) -> ssl.SSLSocket:
        plain = connected(self._ports[0])
        plain.sendall(message(b"", _SSL_REQUEST))
        assert plain.recv(1) == b"S"
        connection = tls.wrap_socket(plain, server_hostname="127.0.0.1")
        ask(
            connection,
            message(b"", _PROTOCOL_3 + f"user\0{user}\0database\0postgres\0\0".encode()),
        )
        return connection

    def roles(self) -> dict[str, list[int]]:
        primary, first, second = map(_with_children, self._servers)
        return {"leader": primary, "followers": first + second}


class PostgreSQL(Servers, System):
    """The servers with one table. The consumers are two B-trees, a logical slot, and an archive of WAL."""

    name = "PostgreSQL"

    def __init__(self, stack: ExitStack, directory: Path, has_consumers: bool) -> None:
        super().__init__(stack, directory, CONSUMER_SETTINGS if has_consumers else "")
        self._has_consumers = has_consumers
        self._sql(_TABLE)
        if has_consumers:
            self._sql("CREATE INDEX ON items (a); CREATE INDEX ON items (b)")
            self._sql("SELECT pg_create_logical_replication_slot('stream', 'test_decoding')")

    def _prepared(self, tls: ssl.SSLContext) -> ssl.SSLSocket:
        connection = self._log_in(tls, USER)
        parses = (message(b"P", b"%b\0%b\0\0\0" % each) for each in _STATEMENTS.items())
        ask(connection, b"".join(parses) + SYNC)
        return connection

    def connect(self, in_flight: int) -> Client:
        tls = context_of(self._directory, USER)
        return Pool((self._prepared(tls) for _ in range(in_flight)), _answer_in)

    def put(self, item: Item) -> bytes:
        return execution(b"put", item.pk, str(item.sk), item.token, item.token, item.filler)

    def get(self, item: Item) -> bytes:
        return execution(b"get", item.pk, str(item.sk))

    def followers(self) -> list[int]:
        return [int(self._sql("SELECT pid FROM pg_stat_wal_receiver", number)) for number in (1, 2)]

    def check(self) -> None:
        syncs = "SELECT current_setting('fsync'), current_setting('synchronous_commit')"
        assert [self._sql(syncs, number) for number in range(3)] == ["on|on"] * 3
        standbys = "SELECT sync_state, ssl FROM pg_stat_replication JOIN pg_stat_ssl USING (pid)"
        assert self._sql(standbys).split() == ["quorum|t"] * 2
        with (
            suppress(ConnectionRefusedError),
            self._prepared(context_of(self._directory, STRANGER)),
        ):
            raise AssertionError("a stranger was served")
        if self._has_consumers:
            assert "filler" in self._sql(
                "SELECT data FROM pg_logical_slot_peek_changes('stream', NULL, 20)"
            )
            assert (
                self._sql("SELECT archived_count > 0, failed_count FROM pg_stat_archiver") == "t|0"
            )
