"""Runs one admin's share of the triggers.

While any trigger has work, the worker keeps a lease (`lease.py`), and starts an `Owner` for each trigger that is
assigned to it. While none has, it holds no lease and writes nothing.
"""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Final

from admin.triggers.context import TriggerContext, all_triggers, cancel, find_trigger
from admin.triggers.functions.functions import Functions
from admin.triggers.lease import RENEW_S, WorkerLease, worker_for
from admin.triggers.owner import Owner
from admin.triggers.waiting import Waiters
from catalog.triggers.rows import TriggerState, WorkerRow, is_in_force, needs_owner

ASSIGN_PAUSE_S_PER_TRIGGER: Final = 0.0005
"""The pause between two rounds of assigning, for each trigger of the cluster.

A round looks at all triggers, and every trigger's report asks for another round. With a pause that grows with their
number, the share of CPU stays the same. It is half a second at 1,000 triggers.
"""
SETTLE_POLL_S: Final = 0.002
"""How often `Worker.settle` checks again. It is short because a user's test waits for it."""


class Worker:
    """Starts an `Owner` for each trigger that is this admin's."""

    def __init__(self, context: TriggerContext) -> None:
        """Create it, and begin to work."""
        self.functions = Functions(context)
        self._context, self._view = context, context.view
        self._lease = WorkerLease(context)
        self._owners: dict[str, tuple[Owner, asyncio.Task[None]]] = {}
        self._wakeup = asyncio.Event()
        self._waiters = Waiters(context.wall_clock)
        self._is_stopping = False
        self._tasks = [
            asyncio.create_task(self._keep_lease()),
            asyncio.create_task(self._keep_assigning()),
        ]

    def notify(self) -> None:
        """Have the worker check the catalog again."""
        self._wakeup.set()

    def _due(self) -> Iterator[str]:
        """Yield the triggers that need an owner, including deleted ones whose positions are still there."""
        states = self._view.rows(TriggerState)
        yield from (
            r.id
            for r in all_triggers(self._view)
            if needs_owner(r, states.get(r.id), self._view.streams)
            or not is_in_force(r, states.get(r.id))
            or (r.id in states and states[r.id].waiting)
        )
        yield from (each for each in states if find_trigger(self._view, each) is None)

    def _is_chosen(self, trigger_id: str, worker: str) -> bool:
        """Return whether a trigger is assigned to a worker id.

        A stopping admin wants none, so its owners hand over.
        """
        return (
            not self._is_stopping and worker_for(trigger_id, self._view.rows(WorkerRow)) == worker
        )

    async def _keep_lease(self) -> None:
        while True:
            await self._waiters.until(lambda: any(self._due()))
            due_at = self._context.platform.now() + RENEW_S
            await self._lease.renew()
            self.notify()
            # A full pause after a renewal that timed out would outlast the lease.
            await asyncio.sleep(max(due_at - self._context.platform.now(), 0.0))
            if not (self._owners or any(self._due())):
                await self._lease.release()

    async def _keep_assigning(self) -> None:
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            self._waiters.notify()
            self._assign()
            await asyncio.sleep(len(self._view.rows(TriggerState)) * ASSIGN_PAUSE_S_PER_TRIGGER)

    def _assign(self) -> None:
        """Cancel the owners whose lease is lost, and start one for each trigger that this admin may now run."""
        worker, states = self._lease.id, self._view.rows(TriggerState)
        for owner, task in self._owners.values():
            owner.notify()
            if owner.worker != worker and not task.cancelling():
                task.cancel()
        for each in self._due() if self._lease.is_held(worker) else ():
            holder = states[each].owner if each in states else ""
            is_free = holder not in self._view.rows(WorkerRow) and self._is_chosen(each, worker)
            if each not in self._owners and (is_free or holder == worker):
                has_lease, is_chosen = (
                    partial(self._lease.is_held, worker),
                    partial(self._is_chosen, each, worker),
                )
                owner = Owner(self._context, self.functions, each, worker, has_lease, is_chosen)
                self._owners[each] = owner, asyncio.create_task(owner.run())
                self._owners[each][1].add_done_callback(partial(self._ended, each))

    def _ended(self, trigger_id: str, _: object) -> None:
        del self._owners[trigger_id]
        self.notify()

    async def settle(self) -> int:
        """Wait until no trigger can do more without the clock moving.

        This is for `quorate local`, whose one admin has all triggers.

        Returns:
            A number that changes whenever a trigger calls its target. The caller compares it between rounds.
        """
        while True:
            await self._context.catalog.catch_up()
            calls = self._calls()
            if (
                all([await self._is_at_rest(each) for each in list(self._due())])
                and calls == self._calls()
            ):
                break
            await asyncio.sleep(SETTLE_POLL_S)
        for owner, _ in list(self._owners.values()):
            await owner.report()
        await self.functions.store_logs()
        return calls

    def _calls(self) -> int:
        return sum(
            owner.delivery.sender.calls for owner, _ in self._owners.values() if owner.delivery
        )

    async def _is_at_rest(self, trigger_id: str) -> bool:
        if trigger_id not in self._owners:
            return False
        owner, _ = self._owners[trigger_id]
        if owner.delivery is None:
            return owner.has_start_failed
        return owner.goes_on(owner.delivery.row) and await owner.delivery.is_at_rest()

    async def stop(self, grace_s: float) -> None:
        """Hand the triggers over to the other admins. Calls that take longer than `grace_s` will be repeated."""
        self._is_stopping = True
        self.notify()
        if self._owners:
            await asyncio.wait([task for _, task in self._owners.values()], timeout=grace_s)
        await cancel([*self._tasks, *(task for _, task in self._owners.values())])
        await self._lease.release()
        await self.functions.close()
