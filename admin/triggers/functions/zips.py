"""Runs a function's zip file: unpacks it once, and keeps processes for its calls."""

import asyncio
from typing import NamedTuple

from msgspec import structs

from admin.triggers.aws import NO_KEY
from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.functions.code import load_zips
from admin.triggers.functions.process import FunctionProcess
from admin.triggers.functions.results import Result
from admin.triggers.functions.runtime_api import Call
from admin.triggers.functions.runtimes import command_for, with_heap_limits
from admin.triggers.functions.variables import trace_id_for, variables_for
from admin.triggers.sandbox.choice import sandbox_of
from admin.triggers.sandbox.interface import Files
from catalog.identities.ids import SESSION_KEY_PREFIX, new_key_id, new_secret
from catalog.triggers.rows import FunctionRow
from runtime.access.secret_cipher import KeyringLocked
from runtime.access.session_tokens import encrypt_session
from runtime.history.table import HistoryUnavailable
from runtime.settings.triggers import NEEDS_RUNNER
from runtime.triggers.roles import SESSION_S
from services.triggers.errors import InvalidValue


class _Warm(NamedTuple):
    """A running process.

    Attributes:
        started_s: When it got its credentials, in Unix seconds.
        basis: The role and the generation of the keyring that those credentials depend on.
    """

    process: FunctionProcess
    started_s: float
    basis: object


class ZipInvoker:
    """Calls one revision of a function with a zip file.

    It starts a process for each concurrent call, and reuses them.
    """

    def __init__(self, context: TriggerContext, row: FunctionRow) -> None:
        self._context, self._row = context, row
        runtime = row.settings["Runtime"]
        self._command = command_for(context.options, runtime)
        if context.options.runner is not None:  # only there is the memory limited
            self._command = with_heap_limits(self._command, runtime, row.settings["MemorySize"])
        self._files: Files | None = None
        self._unpacking = asyncio.Lock()
        self._idle: list[_Warm] = []

    async def invoke(self, event: bytes, request_id: str, arn: str) -> Result:
        """See `Invoker`."""
        call = Call(event, request_id, arn, trace_id_for(self._context, self._row))
        try:
            warm = await self._process()
        except (OSError, HistoryUnavailable, KeyringLocked, InvalidValue) as error:
            raise TriggerError(f"The function cannot be started: {error}") from None
        try:
            result = await warm.process.invoke(call, self._row.settings["Timeout"])
        except BaseException:
            warm.process.close()
            raise
        if warm.process.is_usable:
            self._idle.append(warm)
        else:
            warm.process.close()
        return result

    async def _process(self) -> _Warm:
        """Return an idle process whose credentials are still good, or start a new one."""
        context, row, now_s = self._context, self._row, self._context.wall_clock()
        if context.enforces() and not (context.options.runner or context.options.is_disposable):
            raise TriggerError(f"The function cannot be started: {NEEDS_RUNNER}")
        role_id = context.roles.session(row).owner_id if context.enforces() else ""
        basis = role_id, context.secret_cipher.generation
        while self._idle:
            warm = self._idle.pop()
            # Credentials are environment variables, so they cannot be renewed in a running process. It is replaced
            # after half their lifetime, which leaves far more than the longest call needs.
            is_fresh = warm.basis == basis and now_s - warm.started_s < SESSION_S / 2
            if is_fresh and warm.process.is_usable:
                return warm
            warm.process.close()
        files = await self._unpacked()
        variables = variables_for(context, row, files) | self._credentials()
        process = await files.start(self._command, variables, row.settings["MemorySize"])
        return _Warm(FunctionProcess(process), now_s, basis)

    async def _unpacked(self) -> Files:
        async with self._unpacking:
            if self._files is not None and self._files.is_lost:
                self._files.close()
                self._files = None
            if self._files is None:
                code, layers = await load_zips(self._context, self._row)
                self._files = await sandbox_of(self._context.options).unpack(code, layers)
            return self._files

    def _credentials(self) -> dict[str, str]:
        """Return the variables with a new session of the function's role.

        If permissions are not enforced, the role need not exist, and the function then gets a placeholder key.
        """
        context, random_bytes = self._context, self._context.platform.random_bytes
        key_id, secret = new_key_id(random_bytes, SESSION_KEY_PREFIX), new_secret(random_bytes)
        try:
            session = structs.replace(
                context.roles.session(self._row), is_proven=context.enforces()
            )
            token = encrypt_session(context.secret_cipher, session, key_id, secret, 0)
        except (InvalidValue, KeyringLocked):
            if context.enforces():
                raise
            return {"AWS_ACCESS_KEY_ID": NO_KEY, "AWS_SECRET_ACCESS_KEY": NO_KEY}
        return {
            "AWS_ACCESS_KEY_ID": key_id,
            "AWS_SECRET_ACCESS_KEY": secret,
            "AWS_SESSION_TOKEN": token,
        }

    def close(self) -> None:
        """See `Invoker`."""
        while self._idle:
            self._idle.pop().process.close()
        if self._files is not None:
            self._files.close()
