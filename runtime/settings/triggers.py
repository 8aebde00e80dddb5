"""The settings of functions and triggers. `runtime.process.all_settings.SETTINGS` includes them."""

import re
import shlex
from argparse import ArgumentTypeError
from pathlib import Path
from typing import Final

from runtime.settings.encryption import OFF, ON, service_url
from runtime.settings.flags import checked_by, whole_number
from runtime.settings.setting import ADMIN, OneOf, Setting

SERVICES: Final = ("kinesis", "lambda", "sns", "sqs")
NEEDS_RUNNER: Final = (
    "where permissions are enforced, zip files need a runner, because as the admin's user any function could read "
    "the master key: run `quorate function-runner --socket PATH` as another user, and pass --function-runner PATH"
)


def parse_endpoints(text: str) -> dict[str, str]:
    """Read `sqs=URL,kinesis=URL`."""
    pairs = _pairs(
        text, "|".join(SERVICES), f"SERVICE=URL, where SERVICE is one of {', '.join(SERVICES)}"
    )
    return {service: service_url(url) for service, url in pairs.items()}


def parse_runtimes(text: str) -> dict[str, list[str]]:
    """Read `python3.12=COMMAND,nodejs=COMMAND`."""
    pairs = _pairs(
        text, r"(python|nodejs)[\w.]*", "RUNTIME=COMMAND, such as python3.12=/usr/bin/python3.12"
    )
    return {runtime: shlex.split(command) for runtime, command in pairs.items()}


def parse_hosts(text: str) -> list[str]:
    """Read `host,host:port,*.domain`."""
    hosts = text.lower().replace(",", " ").split()
    if not all(re.fullmatch(r"((\*\.)?[\w.-]+|\[[0-9a-f:.]+\])(:\d+)?", each) for each in hosts):
        raise ArgumentTypeError("expected HOST, HOST:PORT or *.DOMAIN, separated by commas")
    return hosts


def _optional_path(text: str) -> Path | None:
    """Read a path. The empty text takes back one that a deployment has set."""
    return Path(text) if text else None


def _pairs(text: str, names: str, expected: str) -> dict[str, str]:
    entries = [each.strip().partition("=") for each in text.split(",") if each.strip()]
    if not all(re.fullmatch(names, name) and value for name, _, value in entries):
        raise ArgumentTypeError(f"expected {expected}")
    return {name: value for name, _, value in entries}


FUNCTION_CODE = Setting(
    flag="--function-code",
    of=(ADMIN,),
    kind=OneOf(ON, OFF),
    default=OFF,
    is_in_up=True,
    help="whether the uploaded zip files of functions are run; without --function-runner they run as "
    "the admin's user, and only while the cluster does not enforce",
)
FUNCTION_RUNNER = Setting(
    flag="--function-runner",
    of=(ADMIN,),
    kind=_optional_path,
    default=None,
    unit="SOCKET",
    is_in_up=True,
    help="the socket of a `quorate function-runner`, which runs zip files as its own user and enforces MemorySize",
)
FUNCTION_RUNTIMES = Setting(
    flag="--function-runtimes",
    of=(ADMIN,),
    kind=checked_by(parse_runtimes),
    is_secret=True,
    default="",
    unit="RUNTIME=COMMAND,...",
    is_in_up=True,
    help="the interpreters that run zip files, such as python=/opt/venv/bin/python",
    default_text="Quorate's own Python, and node",
)
FUNCTION_ENDPOINT = Setting(
    flag="--function-endpoint",
    of=(ADMIN,),
    kind=service_url,
    default="",
    unit="URL",
    help="the cluster's endpoint, which functions get in AWS_ENDPOINT_URL",
)
FUNCTION_HOSTS = Setting(
    flag="--function-hosts",
    of=(ADMIN,),
    kind=checked_by(parse_hosts),
    default="",
    unit="HOST[:PORT],...",
    is_in_up=True,
    help="the hosts beyond loopback that a function's URL may name; *.DOMAIN stands for all in a domain",
)
FUNCTION_CONCURRENCY = Setting(
    flag="--function-concurrency",
    of=(ADMIN,),
    kind=whole_number(1, 128),
    default=10,
    unit="CALLS",
    is_in_up=True,
    help="the most calls of one function that an admin makes at a time, and so the most processes of it",
)
TRIGGER_ENDPOINTS = Setting(
    flag="--trigger-endpoints",
    of=(ADMIN,),
    kind=checked_by(parse_endpoints),
    default="",
    unit="SERVICE=URL,...",
    is_in_up=True,
    help="the endpoints at which triggers reach kinesis, lambda, sns and sqs",
    default_text="AWS_ENDPOINT_URL_KINESIS and so on",
)
TRIGGER_CREDENTIALS_FILE = Setting(
    flag="--trigger-credentials-file",
    of=(ADMIN,),
    kind=Path,
    default=None,
    unit="FILE",
    is_in_up=True,
    help="an AWS credentials file whose default profile signs the calls to --trigger-endpoints; changes "
    "need no restart",
    default_text="the key in AWS_ACCESS_KEY_ID",
)
KAFKA_CONFIG = Setting(
    flag="--kafka-config",
    of=(ADMIN,),
    kind=Path,
    default=None,
    unit="FILE",
    is_in_up=True,
    help="a file of librdkafka's properties for Kafka destinations, with at least "
    "bootstrap.servers=HOST:PORT",
)
