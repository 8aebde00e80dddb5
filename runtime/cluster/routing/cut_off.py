"""Notices that this process's zone is cut off from all others, so that requests need not wait for their deadline.

A request that waits for a leader cannot tell an election from a cut. But while it waits, the group's other replicas
are asked who leads (`leader_search`), and during an election one of them answers. Only if none in another zone says
anything is there no majority to wait for. Nothing here is needed for safety: a wrong verdict costs a retry.
"""

import logging
from collections.abc import Callable, Mapping
from typing import Final

from proto.wire.feed_messages import ReadFeed
from runtime.cluster.environment import Environment
from runtime.cluster.groups import GroupRoute, NodeLink
from runtime.cluster.pending_request import PendingRequest
from runtime.cluster.routing.wheel import Wheel
from runtime.time_bounds import RETRY_AFTER_S

log = logging.getLogger(__name__)

LOOK_S: Final = 0.1
"""The interval of looks while requests wait. Silence is counted in looks, so a stall of this process adds none."""
SILENCE_S: Final = 1.0
"""The silence that means a cut. With the time until a request is overdue, it stays below two seconds."""
SILENT_ROUND_TRIPS: Final = 4
"""The least silence between zones that are so distant that `SILENCE_S` would not allow for a lost packet."""
REMEMBERED_S: Final = 2 * RETRY_AFTER_S
"""How long the verdict stands while no request waits. It covers the pauses between an SDK's retries."""
REPLICAS_MIN: Final = 3
"""A smaller group may have no replica that could be asked while another has the request."""
REASON: Final = "cut off from the other zones"


class CutOffWatch:
    """Looks at a client's requests while some are late. It has no timer otherwise.

    Attributes:
        is_cut_off: Whether requests have waited for other zones lately, and nothing has come from there.
    """

    def __init__(
        self,
        environment: Environment,
        wheel: Wheel,
        groups: Mapping[int, GroupRoute],
        calls: Mapping[int, PendingRequest],
        on_cut_off: Callable[[list[PendingRequest], list[NodeLink]], None],
    ) -> None:
        """Create the watch.

        Args:
            environment: Clock and timers.
            wheel: The client's wheel, whose ticks say when a node was last heard.
            groups: The client's map.
            calls: Its requests in flight, by the ids of their attempts.
            on_cut_off: Called at each look during a cut, with the requests that wait and the silent nodes.
        """
        self.is_cut_off = False
        self._environment = environment
        self._wheel = wheel
        self._groups = groups
        self._calls = calls
        self._on_cut_off = on_cut_off
        self._looks_max = round(max(SILENCE_S, SILENT_ROUND_TRIPS * wheel.round_trip_s) / LOOK_S)
        self._is_looking = False
        self._silent: dict[NodeLink, None] = {}  # a dictionary has the same order in every run
        self._silent_since_tick = self._silent_looks = self._idle_looks = 0

    def begin(self) -> None:
        """Begin to look, because a request is overdue or backs off."""
        if not self._is_looking:
            self._is_looking = True
            self._forget_silence()
            self._environment.call_later(LOOK_S, self._look)

    def _forget_silence(self) -> None:
        self.is_cut_off = False
        self._silent = {}
        self._silent_since_tick = self._wheel.tick
        self._silent_looks = 0

    def _look(self) -> None:
        if not self._wheel.is_turning:
            self._wheel.start()  # or what arrives would be dated to the tick in which it fell asleep
        waiting, is_any_late = self._waiting()
        self._idle_looks = 0 if is_any_late else self._idle_looks + 1
        if self._idle_looks * LOOK_S > (REMEMBERED_S if self.is_cut_off else 0.0):
            self.is_cut_off = self._is_looking = False
            return
        self._environment.call_later(LOOK_S, self._look)
        is_heard = any(node.received_tick > self._silent_since_tick for node in self._silent)
        if is_heard or not (waiting or self.is_cut_off):
            self._forget_silence()
            return
        self._silent_looks += 1
        if self._silent_looks == self._looks_max:
            self.is_cut_off = True
            log.warning(REASON, extra={"silent": [node.address for node in self._silent]})
        if self.is_cut_off:
            self._on_cut_off(waiting, list(self._silent))

    def _waiting(self) -> tuple[list[PendingRequest], bool]:
        """Return the requests that wait to hear from other zones, and whether any request is late at all."""
        waiting, is_any_late = [], False
        overdue_tick = self._wheel.tick - self._wheel.overdue_ticks
        for attempt, call in self._calls.items():
            if attempt != call.request.id or type(call.request) is ReadFeed:  # waits on purpose
                continue
            group = self._groups.get(call.request.group)
            if group is None or not group.nearest or len(group.nodes) < REPLICAS_MIN:
                continue
            if not call.backoffs and call.attempts == 1 and call.sent_tick > overdue_tick:
                continue
            is_any_late = True
            # A request that is merely slow at a node of this zone has asked nobody else.
            if call.backoffs or call.is_sought or call.node not in group.nearest:
                waiting.append(call)
                self._silent.update({n: None for n in group.nodes if n not in group.nearest})
        return waiting, is_any_late
