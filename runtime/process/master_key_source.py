"""Where a running process gets its master keys: from a variable, or from a file that it reads again and again."""

import argparse
import logging
from collections.abc import Callable, Sequence
from pathlib import Path

from runtime.bulkheads.reloading import Reloader
from runtime.process.key_files import BadKey, parse_master_keys, read_master_keys

log = logging.getLogger(__name__)


class MasterKeyFile:
    """A file of master keys that may change while the process runs."""

    def __init__(self, path: Path) -> None:
        """Read the file. Raises `BadKey`."""
        self._path = path
        self._keys = read_master_keys(path)
        self._is_readable = True
        self._reloader = Reloader(path)

    def keys(self) -> Sequence[str]:
        """Return the keys that the file has now, or the last good ones while it cannot be used or hangs."""
        self._reloader.run(self._reload)
        return self._keys

    def _reload(self) -> None:
        try:
            self._keys = read_master_keys(self._path)
            self._is_readable = True
        except BadKey as error:
            if self._is_readable:
                log.warning("keeping the master keys read earlier", extra={"reason": str(error)})
            self._is_readable = False


def master_keys_of(flags: argparse.Namespace) -> Callable[[], Sequence[str]]:
    """Return the source of the master keys that the flags give, possibly none. Raises `BadKey`."""
    if flags.master_key is not None and flags.master_key_file is not None:
        raise BadKey("give either --master-key-file or QUORATE_MASTER_KEY")
    if flags.master_key_file is not None:
        return MasterKeyFile(flags.master_key_file).keys
    if flags.master_key is not None:
        return parse_master_keys(flags.master_key, "QUORATE_MASTER_KEY").copy
    return tuple
