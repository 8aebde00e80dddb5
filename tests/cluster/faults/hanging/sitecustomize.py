"""Blocks renames into one folder, and look-ups of one name, for as long as the file `on` exists."""

import os
import socket
import threading
import time
from pathlib import Path

_CONTROL = Path(os.environ["TEST_HANGING_CONTROL"])
_replace, _getaddrinfo = os.replace, socket.getaddrinfo


def _hang(kind):
    while (_CONTROL / "on").exists():
        (_CONTROL / f"{kind} {os.getpid()} {threading.get_ident()}").touch()
        time.sleep(0.2)


def _hanging_replace(source, target, **options):
    if Path(target).is_relative_to(os.environ["TEST_HANGING_FOLDER"]):
        _hang("folder")
    return _replace(source, target, **options)


def _hanging_getaddrinfo(host, *arguments, **options):
    if host == os.environ["TEST_HANGING_HOST"]:
        _hang("name")
    return _getaddrinfo(host, *arguments, **options)


os.replace, socket.getaddrinfo = _hanging_replace, _hanging_getaddrinfo
