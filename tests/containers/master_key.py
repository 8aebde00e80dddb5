"""Changes the master key as docs/run/access/deployments.md says, and makes each slip on the way."""

import re

from tests.cluster.harness import wait_until
from tests.containers.manual import REMINDER, Shell, blocks_of

ARRIVED_S = 20.0
"""Less than a kubelet takes by itself to hand a pod its changed Secret."""


def change_master_key(shell: Shell, deployment: str, in_admin: str) -> None:
    """`deployment` names the page's block that defines `secrets`. `in_admin` runs a command beside an admin."""

    def has_key(count: int) -> bool:
        return shell.run(f"{in_admin} grep -c . /secrets/process/master.key") == str(count)

    shell.run(blocks_of("access/deployments.md", "step")[deployment])
    shell.run("secrets run quorate auth new-master-key master.key")
    wait_until(lambda: has_key(2), ARRIVED_S, "the new key arrives", 1.0)
    for command in ("backup second", "auth rotate-master-key"):
        assert REMINDER in shell.refusal(f"{in_admin} quorate {command}")
    shell.run("(umask 077; set -C; secrets save >second.json)")
    (old,) = re.findall(r"under the master key (\w+)", shell.run(f"{in_admin} quorate encryption"))
    remove = f"secrets run quorate auth remove-master-key master.key {old}"
    assert "run `quorate auth rotate-master-key` first" in shell.refusal(remove)
    shell.run(f"{in_admin} quorate auth rotate-master-key")
    shell.run(f"{in_admin} quorate backup second")
    # The lost cluster's backups lie in the same store.
    assert "other cluster" in shell.refusal(remove)
    assert has_key(2)
