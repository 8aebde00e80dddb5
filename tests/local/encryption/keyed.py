"""An encrypted in-process cluster whose operator works with a file of master keys and a store on a volume."""

import asyncio
import io
import json
import shutil
from contextlib import asynccontextmanager, contextmanager

from admin.control.access import rotation
from admin.control.encryption import store_conversion
from cli.access import auth, encryption
from cli.main import build_parser
from runtime.access.secret_cipher import MasterKey
from runtime.archive.identity import MARKERS
from tests.local.backups.operators import Ran, operated
from tests.simulation.patching import mutated
from tests.support.keyed_tables import definition

OLD_KEY, NEW_KEY, THIRD_KEY = "o" * 44, "n" * 44, "t" * 44
OLD, NEW, THIRD = (MasterKey.from_text(each).key_id for each in (OLD_KEY, NEW_KEY, THIRD_KEY))
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}

_QUICK = (
    (rotation, "INTERVAL_S", 0.02),
    (rotation, "ANNOUNCE_S", 0.02),
    (store_conversion, "RETRY_S", 0.02),
    (auth, "POLL_S", 0.02),
    (encryption, "POLL_S", 0.02),
)
_PARSER = build_parser()


def heads(store):
    """Return the first bytes, which tell encrypted from plain, that the objects of a store have."""
    return {file.read_bytes()[:4] for file in store.glob("*/*/**/[!.]*") if file.is_file()}


class Keyed:
    """The commands about keys, beside all of `Operated`."""

    def __init__(self, cluster, file):
        self._cluster, self._file = cluster, file

    def __getattr__(self, name):
        return getattr(self._cluster, name)

    def give(self, *keys):
        self._file.write_text("\n".join(keys))

    async def command(self, *arguments):
        """Run `quorate auth` or `quorate encryption`."""
        out, err, flags = io.StringIO(), io.StringIO(), _PARSER.parse_args(arguments)
        if arguments[0] == "auth":
            code = await asyncio.to_thread(auth.run_at, self._target, None, flags, out, err)
        else:
            code = await asyncio.to_thread(encryption.run_at, self._target, flags, out, err)
        return Ran(code, out.getvalue(), err.getvalue())

    async def said(self, *arguments):
        ran = await self.command(*arguments)
        assert ran.code == 0, ran
        return ran.out

    async def rotate_to(self, key, *flags):
        """Add a master key and change to it; return what the command prints."""
        self.give(self._file.read_text(), key)
        return await self.said("auth", "rotate-master-key", *flags)

    async def account(self):
        """Return the account of keys by their ids, with each one's needs by their kinds."""
        keys = json.loads(await self.said("encryption", "--json"))["keys"]
        return {
            key["id"]: key | {"needs": {each["kind"]: each["names"] for each in key["needs"]}}
            for key in keys
        }

    async def removable(self):
        return {name for name, key in (await self.account()).items() if key["can_be_removed"]}

    async def settle(self):
        await self.until(lambda _: not self.admin.encryption.state().work)

    async def new_kms_key(self):
        return (await self.call("KMS.CreateKey"))["KeyMetadata"]["Arn"]

    async def table(self, name, specification=None):
        members = {"SSESpecification": specification} if specification else {}
        await self.call("CreateTable", **definition(name, **members))
        await self.put(name, "a", "b")

    async def back_up(self, table, name):
        made = await self.call("CreateBackup", TableName=table, BackupName=name)
        await self.until(lambda view: not view.jobs)
        return made["BackupDetails"]["BackupArn"]


@asynccontextmanager
async def keyed(folder, *keys, store="store", mode="on", flags=()):
    """Start a cluster with these master keys. Clusters in one folder share its store."""
    file = folder / f"keys-{len(list(folder.glob('keys-*')))}"
    file.touch(0o600)
    file.write_text("\n".join(keys))
    flags = ("--encryption", mode, "--master-key-file", str(file), *flags)
    with mutated(_QUICK):
        async with operated(folder / store, *flags) as cluster:
            yield Keyed(cluster, file)


@contextmanager
def unmounted(store, *, keeps_marker=False):
    """Leave an empty mount point in the place of a store. What is written to it is hidden afterwards.

    With `keeps_marker` it passes for the store, like a copy that was made before the first backup.
    """
    volume = store.with_name("volume")
    store.rename(volume)
    store.mkdir(exist_ok=True)
    if keeps_marker:
        shutil.copytree(volume / MARKERS, store / MARKERS)
    try:
        yield
    finally:
        store.rename(store.with_name(f"hidden-{len(list(store.parent.iterdir()))}"))
        volume.rename(store)
