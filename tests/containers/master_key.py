"""Changes the master key as docs/run/keys.md says, and makes each slip on the way."""

import re

from tests.containers.manual import REMINDER, SAVED_COPY, Shell, blocks_of
from tests.support.waiting import wait_until

ARRIVED_S = 30.0
"""Less than a kubelet takes by itself to hand a pod its changed Secret."""


def master_key_id(shell: Shell, in_admin: str) -> str:
    """Return the id of the key that the cluster is encrypted under. `in_admin` runs a command beside an admin."""
    said = shell.run(f"{in_admin} quorate encryption")
    return str(re.findall(r"encrypted under the master key (\w+)", said)[0])


def change_master_key(shell: Shell, deployment: str, in_admin: str) -> str:
    """Return the new key's id. The saved copy then has both keys, and the cluster only the new one.

    `deployment` names the page's block that defines `secrets`.
    """

    def wait_for_keys(count: int) -> None:
        script = f"{in_admin} sort -u /secrets/process/master.key | wc -l"
        wait_until(lambda: shell.run(script) == str(count), ARRIVED_S, f"{count} keys", 1.0)

    old = master_key_id(shell, in_admin)
    remove = f"secrets run quorate auth remove-master-key master.key {old}"
    shell.run(blocks_of("keys.md", "step")[deployment])
    shell.run("secrets run quorate auth new-master-key master.key")
    wait_for_keys(2)
    for command in ("backup early", "auth rotate-master-key"):
        assert REMINDER in shell.refusal(f"{in_admin} quorate {command}")
    shell.run(f"secrets save >{SAVED_COPY}")
    assert "run `quorate auth rotate-master-key` first" in shell.refusal(remove)
    shell.run(f"{in_admin} quorate auth rotate-master-key")
    shell.run(remove)
    wait_for_keys(1)
    new = master_key_id(shell, in_admin)
    assert new != old
    return new
