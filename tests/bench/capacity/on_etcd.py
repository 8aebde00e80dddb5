"""etcd over gRPC, with mutual TLS on all links. A client's certificate names its user, who has a role."""

import base64
import json
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path

from tests.bench import systems
from tests.bench.baselines.etcd import calls
from tests.bench.baselines.etcd.connection import Connection
from tests.bench.capacity.load import Client, send
from tests.bench.capacity.system import (
    SERVER,
    STRANGER,
    USER,
    Item,
    System,
    context_of,
    create_certificates,
    new_item,
)
from tests.bench.overload.bystander import samples


class Etcd(System):
    """Three members. The load goes straight to their leader."""

    name = "etcd"

    def __init__(self, stack: ExitStack, directory: Path, has_consumers: bool) -> None:
        assert not has_consumers, "etcd has no indexes"
        create_certificates(directory)
        self._directory = directory
        flags = [
            f"--{side}{flag}"
            for side in ("", "peer-")
            for flag in (
                f"cert-file={directory}/{SERVER}.crt",
                f"key-file={directory}/{SERVER}.key",
                f"trusted-ca-file={directory}/trusted.crt",
                "client-cert-auth",
            )
        ]
        # Old revisions are never compacted, which spares it that work.
        flags.append(f"--quota-backend-bytes={8 << 30}")
        self._members = systems.Etcd(*flags, tls=context_of(directory, USER))
        stack.callback(self._members.stop)
        self._members.start(directory)
        first, end = (base64.b64encode(key).decode() for key in (b"c", b"d"))
        for name in ("root", USER):
            self._set_up("user/add", name=name, options={"no_password": True})
            self._set_up("role/add", name=name)
            self._set_up("user/grant", user=name, role=name)
        self._set_up(
            "role/grant", name=USER, perm={"permType": "READWRITE", "key": first, "range_end": end}
        )
        self._set_up("enable")

    def _set_up(self, path: str, **members: object) -> None:
        self._members.post(self._members.endpoint, f"/v3/auth/{path}", json.dumps(members).encode())

    def connect(self, in_flight: int, user: str = USER) -> Client:
        tls = context_of(self._directory, user)
        tls.set_alpn_protocols(["h2"])
        return Connection(self._members.endpoint, tls)

    def put(self, item: Item) -> calls.Call:
        return calls.put(f"{item.pk}/{item.sk}", 2 * item.token + item.filler)

    def get(self, item: Item) -> calls.Call:
        return calls.get(f"{item.pk}/{item.sk}")

    def _metric(self, url: str, name: str) -> float:
        with urllib.request.urlopen(
            f"{url}/metrics", timeout=60, context=context_of(self._directory, USER)
        ) as page:
            return sum(samples(page.read().decode(), name))

    def roles(self) -> dict[str, list[int]]:
        followers = self.followers()
        return {
            "leader": [pid for pid in self._members.pids() if pid not in followers],
            "followers": followers,
        }

    def followers(self) -> list[int]:
        leader = self._members.endpoint
        assert self._metric(leader, "etcd_server_is_leader"), "etcd's leader has changed"
        members = zip(self._members.pids(), self._members.urls, strict=True)
        return [pid for pid, url in members if url != leader]

    def check(self) -> None:
        for url in self._members.urls:
            assert self._metric(url, "etcd_disk_wal_fsync_duration_seconds_count"), "no syncs"
        with closing(self.connect(1, STRANGER)) as client:
            assert not send(client, [self.get(new_item(0))], 1)[0].answer, "a stranger was served"
