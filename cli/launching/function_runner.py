"""`quorate function-runner`: the process that runs zip files for admins, apart from the cluster's secrets."""

import asyncio
import logging
import os
import shutil
import socket
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from admin.triggers.sandbox.runner import Runner
from runtime import system
from runtime.process.logging_setup import configure_logging
from runtime.settings.flags import FlagParser
from runtime.settings.setting import LOG_FORMATS

log = logging.getLogger(__name__)

_SYSTEMD_DESCRIPTOR: Final = 3
"""Where systemd puts the listener of a socket unit."""


def main(argv: Sequence[str]) -> int:
    """Run a function runner until SIGTERM or SIGINT; returns the exit code."""
    parser = FlagParser(
        prog="quorate function-runner",
        description="Run zip files for the admins whose --function-runner names this socket, and enforce their"
        " MemorySize. Functions can do whatever this process can: give it a user or a container of its own.",
    )
    parser.add_argument(
        "--socket",
        metavar="PATH",
        type=Path,
        help="the Unix socket to make, for this user and its group (the one that systemd passes)",
    )
    parser.add_argument(
        "--log-format",
        choices=LOG_FORMATS,
        default="auto",
        help="the format of log lines; auto is text on a terminal, and JSON otherwise",
    )
    flags = parser.parse_args(argv)
    if flags.socket is None and os.environ.get("LISTEN_PID") != str(os.getpid()):
        parser.error("--socket is required")
    if not system.adopt_orphans():
        parser.error("a function runner needs Linux")
    configure_logging("function-runner", flags.log_format)
    system.allow_open_files()
    try:
        with _listen(flags.socket) as listener, _own_folder(listener) as folder:
            system.run_loop(_serve(listener, folder))
    except OSError as error:
        log.error("cannot start", extra={"reason": str(error)})  # noqa: TRY400 - no bug of ours
        return 1
    return 0


def _listen(path: Path | None) -> socket.socket:
    """Listen at a path, in place of a socket that an earlier runner has left; without one, take systemd's."""
    if path is None:
        return socket.socket(fileno=_SYSTEMD_DESCRIPTOR)
    if path.is_socket():
        with system.unix_socket() as probe, suppress(ConnectionRefusedError):
            probe.connect(str(path))
            raise OSError(f"another process listens at {path}")
        path.unlink()
    listener = system.unix_socket()
    try:
        listener.bind(str(path))
        path.chmod(0o660)
        listener.listen(socket.SOMAXCONN)
    except OSError as error:
        listener.close()
        raise OSError(f"{path}: {error}") from None
    return listener


@contextmanager
def _own_folder(listener: socket.socket) -> Iterator[Path]:
    """Yield a folder in TMPDIR. It is named after the socket, so a runner removes what its predecessor has left."""
    digest = sha256(os.fsencode(os.path.abspath(listener.getsockname()))).hexdigest()
    folder = Path(tempfile.gettempdir(), f"quorate-function-runner-{digest[:16]}")
    shutil.rmtree(folder, ignore_errors=True)
    with suppress(FileExistsError):  # a function may have left something that cannot be removed
        folder.mkdir(mode=0o700)
    if folder.lstat().st_uid != os.geteuid():
        raise OSError(f"{folder} belongs to another user")
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        # systemd-tmpfiles removes what has not been used for some weeks, unless its folder is locked.
        system.try_lock(descriptor, shared=True)
        yield folder
    finally:
        os.close(descriptor)
        shutil.rmtree(folder, ignore_errors=True)


async def _serve(listener: socket.socket, folder: Path) -> None:
    stop = asyncio.Event()
    system.on_stop_signals(stop.set)
    log.info("function runner serves", extra={"socket": listener.getsockname()})
    await Runner(folder).serve(listener, stop)
