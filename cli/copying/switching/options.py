"""What the user can ask of a switch."""

from dataclasses import dataclass, field

from cli.copying.following import options as following


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """The options of `quorate switch`. Times are seconds.

    Attributes:
        timeout_s: How long stopped writers are kept waiting before the switch is given up. A switch takes a
            quarter of the default, which leaves room for an election or a split.
        quiet_s: How long no write may arrive before the last drain is asked for. The drain adds over a second.
        watch_s: How long the old side is watched for writes after the switch. Following back waits for it.
        compares_all: Whether whole tables are compared during the pause, instead of the keys that changed last.
        compares_sample: Whether only a sample is compared before the pause, instead of all items.
        ignores_unanswered: Whether to commit although a write of a replicator may still arrive.
        is_one_way: Whether the old side is left alone, and not followed back into.
        replicator: The options of the replicators that this process runs.
    """

    timeout_s: float = 30.0
    quiet_s: float = 1.0
    watch_s: float = 10.0
    compares_all: bool = False
    compares_sample: bool = False
    ignores_unanswered: bool = False
    is_one_way: bool = False
    replicator: following.Options = field(default_factory=following.Options)
