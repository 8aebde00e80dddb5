"""The settings of a cluster's history. `runtime.process.all_settings.SETTINGS` includes them."""

from runtime.settings.alarm_topics import topics_flag
from runtime.settings.flags import whole_number
from runtime.settings.setting import ADMIN, PROCESSES, Setting

HISTORY_DAYS = Setting(
    flag="--history-days",
    of=PROCESSES,
    kind=whole_number(0, 455),
    default=15,
    unit="DAYS",
    is_in_up=True,
    help="how long the history of metrics, hot keys and heat maps is kept; 0: no history",
)
HISTORY_BYTES = Setting(
    flag="--history-bytes",
    of=(ADMIN,),
    kind=whole_number(1 << 16, 1 << 50),
    default=1 << 30,
    unit="BYTES",
    is_in_up=True,
    help="the size of the history of metrics above which its oldest part is deleted early",
)
ALARM_TOPICS = Setting(
    flag="--alarm-topics",
    of=(ADMIN,),
    kind=topics_flag,
    is_secret=True,
    default="",
    unit="TOPIC=URL",
    is_in_up=True,
    help="where the notifications of alarms go, for each SNS topic, separated by spaces: TOPIC=URL for a "
    "webhook, TOPIC=sns:URL,credentials=FILE for an endpoint of SNS; or @FILE with such entries",
)
