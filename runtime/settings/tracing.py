"""The settings of traces and of the log of slow requests. `runtime.process.all_settings.SETTINGS` includes them."""

from argparse import ArgumentTypeError

from runtime.settings.flags import fraction, whole_number
from runtime.settings.setting import ROUTER, STORAGE, Setting
from runtime.tracing.destination import OFF, check_url


def collector(text: str) -> str:
    """Check the value of `--trace-endpoint`."""
    try:
        return text if text in ("", OFF) else check_url(text)
    except ValueError as error:
        raise ArgumentTypeError(f"{error}, or {OFF}") from error


TRACE_ENDPOINT = Setting(
    flag="--trace-endpoint",
    of=(STORAGE, ROUTER),
    kind=collector,
    is_secret=True,
    default="",
    unit="URL",
    is_in_up=True,
    help="send traces to this OpenTelemetry collector over OTLP/HTTP, such as http://localhost:4318; or "
    "off",
    default_text="OTEL_EXPORTER_OTLP_ENDPOINT, else off",
)
TRACE_SAMPLE: Setting[float | None] = Setting(
    flag="--trace-sample",
    of=(ROUTER,),
    kind=fraction,
    default=None,
    unit="FRACTION",
    is_in_up=True,
    help="the fraction of requests that are traced, of those whose client has made no sampling decision",
    default_text="0.01, but at most ten a second",
)
SLOW_REQUEST = Setting(
    flag="--slow-request-ms",
    of=(ROUTER,),
    kind=whole_number(0, 60_000),
    # Well above what the largest page takes, and the end of a bucket of the latency histogram.
    default=250,
    unit="MS",
    is_in_up=True,
    help="requests on items and streams that take this long go into the log of slow requests; 0: no such log",
)
