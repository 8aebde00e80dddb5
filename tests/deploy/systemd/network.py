"""A private network of hosts that each run a real systemd, and of an operator's machine. It needs root.

The operator's machine is a network and a mount namespace, which hold the bridge and the hosts' file systems.
Nothing leads out of that network, and all of it goes away with its processes.
"""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.support.waiting import wait_until

HERE = Path(__file__).parent
SUBNET = "192.0.2"
OPERATOR_ADDRESS = f"{SUBNET}.254"
ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
_OPERATOR = f"""
mount -t tmpfs -o mode=755 tmpfs /run
mount --bind "$0" /etc/hosts
ip link set lo up
ip link add bridge up type bridge
ip address add {OPERATOR_ADDRESS}/24 dev bridge
echo ready
exec sleep infinity
"""


def _own_cgroup() -> Path:
    """Return this process's control group of version 2."""
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    root = next(mount[1] for mount in mounts if mount[2] == "cgroup2")
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    return Path(root, own)


class Network:
    """The hosts and the operator's machine. `close` ends them."""

    def __init__(self, folder: Path, hosts: list[str], endpoint: str) -> None:
        """`folder` is the operator's home. The name `endpoint` gets the addresses of all `hosts`."""
        self._folder = folder
        self._addresses = {host: f"{SUBNET}.{n}" for n, host in enumerate(hosts, 1)}
        self._running: dict[str, tuple[subprocess.Popen, int]] = {}
        self._cgroup = _own_cgroup() / f"quorate-hosts-{os.getpid()}"
        names = [f"{address} {host}\n" for host, address in self._addresses.items()]
        names += [f"{address} {endpoint}\n" for address in self._addresses.values()]
        (folder / "hosts").write_text("".join(["127.0.0.1 localhost\n", *names]))
        unshare = [*ENDS_WITH_PARENT, "unshare", "--net", "--mount"]
        self._operator = subprocess.Popen(
            [*unshare, "sh", "-ec", _OPERATOR, folder / "hosts"], stdout=subprocess.PIPE
        )
        with self._operator.stdout as output:
            assert output.readline() == b"ready\n", "cannot make namespaces: this test needs root"

    def start(self, *command: str | Path, **options) -> subprocess.Popen:
        """Start a command on the operator's machine. `options` are those of `Popen`."""
        enter = ["nsenter", f"--target={self._operator.pid}", "--net", "--mount"]
        path = os.pathsep.join([str(HERE), str(Path(sys.executable).parent), os.environ["PATH"]])
        return subprocess.Popen(
            [*ENDS_WITH_PARENT, *enter, *command],
            env={"PATH": path, "HOME": str(self._folder), "AWS_EC2_METADATA_DISABLED": "true"},
            text=True,
            **{"stdin": subprocess.DEVNULL, **options},
        )

    def run(self, *command: str | Path, check: bool = True) -> str:
        """Run a command on the operator's machine, and return its standard output."""
        with self.start(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            try:
                output, errors = process.communicate()
            finally:
                process.kill()  # if the test has timed out
        assert not (check and process.returncode), f"{command}:\n{output}{errors}"
        return output.strip()

    def create(self, host: str, wheels: Path) -> None:
        """Make an empty host, whose pip installs from the folder `wheels` alone."""
        self.run(HERE / "host", "create", host, self._addresses[host], wheels)

    def erase(self, host: str) -> None:
        """Switch a host off, and delete all that it has."""
        self.power_off(host)
        self.run(HERE / "host", "erase", host)

    def boot(self, host: str) -> None:
        """Start the host's systemd, and wait until it has started the enabled units."""
        cgroup = self._cgroup / host
        cgroup.mkdir(parents=True, exist_ok=True)
        self.run("ip", "link", "set", host.partition(".")[0], "up")
        parent = self.start(
            *("sh", "-ec", 'echo $$ >"$0"; exec "$@"', cgroup / "cgroup.procs"),
            *("nsenter", f"--net=/run/netns/{host}"),
            *("unshare", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--kill-child"),
            *(HERE / "host", "boot", host),
        )

        def find_systemd() -> int | None:
            assert parent.poll() is None, f"{host} does not boot"
            for pid in (cgroup / "init.scope/cgroup.procs").read_text().split():
                if f"PPid:\t{parent.pid}\n" in Path(f"/proc/{pid}/status").read_text():
                    return int(pid)
            return None

        wait_until(lambda: (cgroup / "init.scope").exists() or parent.poll(), 30, f"{host} boots")
        systemd = wait_until(find_systemd, 30, f"systemd on {host}")
        self._running[host] = parent, systemd
        self.run("sh", "-c", f"echo {systemd} >/run/hosts/{host}.pid")
        state = ("ssh", host, "sudo systemctl is-system-running")
        wait_until(lambda: self.run(*state, check=False) == "running", 30, f"{host} is up", 0.2)

    def power_off(self, host: str) -> None:
        """End all processes of the host at once. Its peers learn nothing of it."""
        self.run("ip", "link", "set", host.partition(".")[0], "down")
        parent, systemd = self._running.pop(host)
        os.kill(systemd, signal.SIGKILL)
        parent.wait()

    def journals(self) -> str:
        """Return the end of each running host's journal."""
        read = "sudo journalctl --no-pager --lines 60"
        return "\n".join(self.run("ssh", host, read, check=False) for host in self._running)

    def close(self) -> None:
        """End everything."""
        for host in list(self._running):
            self.power_off(host)
        self._operator.kill()
        self._operator.wait()
        for folder, _, _ in os.walk(self._cgroup, topdown=False):
            with suppress(OSError):  # a host that failed to boot may still be ending
                os.rmdir(folder)
