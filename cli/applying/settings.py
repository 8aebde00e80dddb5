"""The kinds of settings that a table has beside its keys and throughput. The parser imports this."""

from enum import Enum
from typing import Final


class Setting(Enum):
    """A kind of setting. Its letter is stored in records, so none may change or be reused."""

    AUTO_SCALING = "a"
    CLASS = "c"
    DELETION_PROTECTION = "d"
    ENCRYPTION = "e"
    INDEXES = "i"
    INSIGHTS = "n"
    KINESIS = "k"
    LIMITS = "l"
    POLICIES = "p"
    RECOVERY = "r"
    REPLICAS = "g"
    STREAM = "s"
    TAGS = "t"
    TIME_TO_LIVE = "x"

    @property
    def word(self) -> str:
        """Its name for `--leave-out`."""
        return self.name.lower().replace("_", "-")


CAN_BE_LEFT_OUT: Final = {
    each.word: each
    for each in Setting
    if each not in (Setting.CLASS, Setting.INDEXES, Setting.LIMITS)
}
"""The settings that `--leave-out` takes, by their names. The others need nothing that a cluster may lack."""
