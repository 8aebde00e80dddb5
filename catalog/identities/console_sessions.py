"""Sessions of the console: their token, their secret, and the record of those that were signed out. Pure.

The browser makes a session by itself. It signs with its user's access key id, sends the token
`console:1:ID:EXPIRES:INNER` as the security token, and uses a secret that is derived from the user's secret and
that token. `ID` is 32 random hexadecimal digits, `EXPIRES` a Unix second, and `INNER` the token of temporary
credentials or nothing. Whoever changes the token needs the user's secret to sign with it.
"""

import hmac
import re
from itertools import islice
from typing import Final, NamedTuple

from catalog.identities.directory import Directory, Draft
from catalog.identities.rows import SignOuts
from datamodel.policies.principals import Principal
from datamodel.signatures.verification import SKEW_S_MAX

SESSION_S_MAX: Final = 8 * 3600
"""Maximum remaining lifetime of a session token. The browser's clock may be `SKEW_S_MAX` ahead."""
SIGN_OUTS_MAX: Final = 256
"""Maximum sessions in one owner's row. With one more, the oldest ends together with all that expire no later."""
ROWS_DELETED_MAX: Final = 40
"""Maximum rows of expired sessions that one sign-out also deletes."""

_TOKEN: Final = re.compile(r"console:1:([0-9a-f]{32}):([0-9]{1,12}):([!-~]*)")


class ConsoleSession(NamedTuple):
    """A token and its parts. `inner_token` is None for a long-term key."""

    token: str
    id: str
    expires_s: int
    inner_token: str | None

    def secret(self, users_secret: str) -> str:
        """The session's secret. No signing key of Signature Version 4 reveals it, as those begin with `AWS4`."""
        key = f"QuorateConsole{users_secret}".encode()
        return hmac.digest(key, self.token.encode(), "sha256").hex()

    def is_too_long(self, now_s: float) -> bool:
        """Whether the token claims a longer life than a session may have."""
        return self.expires_s > now_s + SESSION_S_MAX + SKEW_S_MAX


def console_session(token: str | None) -> ConsoleSession | None:
    """The session that a security token describes; None if it is no token of the console."""
    found = _TOKEN.fullmatch(token or "")
    return found and ConsoleSession(found[0], found[1], int(found[2]), found[3] or None)


def has_ended(
    directory: Directory, session: ConsoleSession, principal: Principal, now_s: float
) -> bool:
    """Whether a session of this principal has expired or was signed out."""
    if now_s >= session.expires_s:
        return True
    row = directory.row(SignOuts, _owner_id(principal))
    return row is not None and (session.id in row.sessions or session.expires_s <= row.all_until_s)


def sign_out(session: ConsoleSession, principal: Principal, now_s: float, draft: Draft) -> None:
    """Record that a session has ended, and forget sessions that have expired by every process's clock."""
    owner_id, past_s = _owner_id(principal), now_s - SKEW_S_MAX
    expired = (
        row
        for row in draft.directory.all(SignOuts)
        if max((row.all_until_s, *row.sessions.values())) < past_s
    )
    for row in islice(expired, ROWS_DELETED_MAX):
        draft.delete(row)
    old = draft.directory.row(SignOuts, owner_id) or SignOuts(id=owner_id)
    sessions = {each: expires_s for each, expires_s in old.sessions.items() if expires_s >= past_s}
    sessions[session.id] = max(session.expires_s, sessions.get(session.id, 0))
    all_until_s = old.all_until_s
    if len(sessions) > SIGN_OUTS_MAX:
        all_until_s = max(all_until_s, sessions.pop(min(sessions, key=sessions.__getitem__)))
    draft.put(SignOuts(id=owner_id, sessions=sessions, all_until_s=all_until_s))


def _owner_id(principal: Principal) -> str:
    """Return the id of a principal's row. A role has any number of session names and keys, so it is the role's."""
    return principal.role_id or principal.user_id
