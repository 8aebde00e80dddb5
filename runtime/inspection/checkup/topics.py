"""Answers the questions of `quorate doctor` in a running process."""

import argparse
import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing
from functools import partial

from msgspec import json

from proto.wire.messages import PROTOCOL_VERSION, Hello
from runtime import system
from runtime.inspection.asking import NoAnswer, NodeLine, read_clock
from runtime.inspection.checkup.disks import DiskProbe
from runtime.inspection.checkup.measurements import (
    DELETE_PROBES,
    LIST_PROBES,
    MEASURE,
    Certificate,
    Disk,
    Measurements,
    Question,
    RoundTrip,
    StoreTrial,
)
from runtime.inspection.checkup.stores import delete_probe, find_marker, list_probes, write_probe
from runtime.inspection.inspector import Inspector
from runtime.objects.store import ObjectStore
from runtime.process.access import shown_auth_mode
from runtime.process.platform import Platform
from runtime.settings.encryption import ON
from runtime.settings.setting import ADMIN, ROUTER, STORAGE


class Checkup:
    """The probes of one process. None runs unless it is asked for."""

    def __init__(self, platform: Platform, flags: argparse.Namespace, role: str) -> None:
        self._platform = platform
        self._flags = flags
        self._role = role
        self._disk = DiskProbe(flags.data_dir, platform.now) if role == STORAGE else None

    def add_to(self, inspector: Inspector) -> None:
        """Let an inspector answer the topics of `measurements`."""
        inspector.add(MEASURE, self._measure)
        inspector.add(LIST_PROBES, partial(self._use_store, list_probes))
        inspector.add(DELETE_PROBES, partial(self._use_store, delete_probe))

    async def _measure(self, message: bytes) -> bytes:
        question, flags = json.decode(message, type=Question), self._flags
        disk, store, round_trips = await asyncio.gather(
            self._measure_disk(question),
            self._write_to_store(question),
            asyncio.gather(*(self._time_round_trip(at, question) for at in question.peers)),
        )
        uses = self._platform.tls_uses
        measurements = Measurements(
            machine=system.boot_id(),
            open_files=await asyncio.to_thread(system.open_files),
            open_files_max=system.open_files_limits()[0],
            disk=disk,
            round_trips=tuple(round_trips),
            round_trip_ms=flags.round_trip_ms,
            certificates=tuple(self._certificates()),
            unusable_certificates=tuple(use for use in uses if uses[use].folder.failure),
            plain_uses=tuple(use for use in uses if uses[use].allows_plain),
            store=store,
            auth_mode=shown_auth_mode(self._platform.registry),
            is_insecure=flags.insecure,
            skips_syncs=self._role == STORAGE and flags.no_fsync,
            runs_code_itself=self._role == ADMIN
            and flags.function_code == ON
            and flags.function_runner is None,
        )
        return json.encode(measurements)

    async def _measure_disk(self, question: Question) -> Disk | None:
        return None if self._disk is None else await self._disk.measure(question.timeout_s)

    async def _write_to_store(self, question: Question) -> StoreTrial | None:
        store = self._platform.archive_store
        if store is None:
            return None
        found = await find_marker(store, self._platform.archive_place, question)
        # A router only reads backups, so it need not be allowed to write.
        return found if found.error or self._role == ROUTER else await write_probe(store, question)

    async def _use_store(
        self, use: Callable[[ObjectStore, Question], Awaitable[StoreTrial]], message: bytes
    ) -> bytes:
        store = self._platform.archive_store
        if store is None:
            return json.encode(StoreTrial("it has no backup store"))
        return json.encode(await use(store, json.decode(message, type=Question)))

    async def _time_round_trip(self, address: str, question: Question) -> RoundTrip:
        """Time round trips on a new link, so that they do not wait behind Raft's batches."""
        hello = Hello(PROTOCOL_VERSION, "", "client", "", self._flags.name, "")
        with closing(NodeLine(self._platform.network.dial(lambda: hello), address)) as line:
            try:
                async with asyncio.timeout(question.timeout_s):
                    await line.greeting(question.timeout_s)
                    reading = await read_clock(
                        lambda topic: line.ask(topic, b"", question.timeout_s), self._platform
                    )
            except (NoAnswer, TimeoutError):
                return RoundTrip(address, None)
        return RoundTrip(address, reading.round_trip_s)

    def _certificates(self) -> Iterator[Certificate]:
        now = self._platform.wall_clock()
        for use, ports in self._platform.tls_uses.items():
            for which, certificate in ports.folder.current().expiring().items():
                ends = certificate.not_valid_after_utc.timestamp()
                lifetime_s = ends - certificate.not_valid_before_utc.timestamp()
                yield Certificate(use, which, ends - now, lifetime_s)
