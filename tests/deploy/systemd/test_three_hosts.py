"""The commands of docs/run/systemd.md make a secured cluster on three empty hosts, and keep it serving.

An application writes during all tests of this file but the last. Each test leaves the cluster whole.
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.cluster.harness import ROOT
from tests.deploy.systemd.network import HERE, OPERATOR_ADDRESS, Network
from tests.packaging.installation import build, copy_source
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.needs("systemd-analyze", "dbus-daemon", "sudo", "ip", "curl", "moto_server"),
    pytest.mark.timeout(600),
]

PAGE = (ROOT / "docs/run/systemd.md").read_text()
STEPS = dict(re.findall(r"<!-- step: (\w+) -->\n```sh\n(.*?)```", PAGE, re.DOTALL))
HOSTS = re.search(r"hosts=\((.*)\)", PAGE)[1].split()
ENDPOINT = re.search(r"endpoint=(\S+)", PAGE)[1]
PACKAGE = re.search(r"package=(\S+)", PAGE)[1]
S3_PORT = "8333"  # in the private network
S3_URL = f"http://{OPERATOR_ADDRESS}:{S3_PORT}"
UNITS = ("quorate-storagenode", "quorate-admin", "quorate-router")


class Cluster:
    """The hosts, the operator's shell, and the application."""

    def __init__(self, network: Network, home: Path, wheel: Path) -> None:
        self.network = network
        self._home = home
        self._wheel = wheel
        self._application: subprocess.Popen | None = None

    def shell(self, commands: str) -> str:
        """Run commands with the variables and functions of all earlier ones. Each must succeed."""
        script = f"""
            cd; touch state; source state 2>/dev/null; set -e -o pipefail
            {commands}
            {{ declare -p hosts endpoint clone package secrets; export -p; declare -f; }} >state
        """
        return self.network.run("bash", "-c", script)

    def install(self) -> str:
        """Make empty hosts, and follow steps 1 and 2 in a new shell. Returns what they print."""
        for host in HOSTS:
            self.network.create(host, self._wheel.parent)
            self.network.boot(host)
        (self._home / "state").unlink(missing_ok=True)
        self.shell(STEPS["describe"].replace(PACKAGE, f"/wheels/{self._wheel.name}"))
        return self.shell(STEPS["install"])

    def ssh(self, host: str, command: str) -> str:
        return self.network.run("ssh", host, command)

    def show(self, host: str, unit: str, name: str) -> str:
        """Return a property of a unit."""
        return self.ssh(host, f"sudo systemctl show --value --property {name} {unit}")

    def start_application(self, key: dict[str, str]) -> None:
        with (self._home / "written").open("w") as written:
            self._application = self.network.start(
                *("bash", "-c", 'source ~/state; exec python "$@"', "-", HERE / "application.py"),
                *(key["AccessKeyId"], key["SecretAccessKey"]),
                stdin=subprocess.PIPE,
                stdout=written,
            )
        self.wait_for_writes()

    def wait_for_writes(self) -> None:
        """Return when the application has had ten more writes acknowledged."""

        def count() -> int:
            assert self._application.poll() is None, "a request of the application has failed"
            return (self._home / "written").read_text().count("\n")

        wanted = count() + 10
        wait_until(lambda: count() >= wanted, 90, "writes go on", 0.1)

    def stop_application(self) -> None:
        if self._application.returncode is None:
            self._application.communicate(timeout=60)
        assert self._application.returncode == 0, "the application has lost a write or a request"


def _make_wheels(folder: Path) -> Path:
    """Fill a folder with what pip needs on a host, which has no index. Returns Quorate's wheel."""
    build(copy_source(folder.parent / "source"), folder, "--wheel")
    (wheel,) = folder.glob("*.whl")
    pip = [sys.executable, "-m", "pip", "--python", "/usr/bin/python3"]
    subprocess.run([*pip, "wheel", "--quiet", "--wheel-dir", folder, wheel], check=True)
    return wheel


def _start_s3(network: Network, stack: ExitStack) -> None:
    """Serve the page's bucket on the operator's machine."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    server = network.start("moto_server", "--host", OPERATOR_ADDRESS, "--port", S3_PORT, **quiet)
    stack.enter_context(server)
    stack.callback(server.kill)
    patiently = ("--retry", "120", "--retry-delay", "1", "--retry-connrefused")
    network.run("curl", "--silent", "--fail", *patiently, "-X", "PUT", f"{S3_URL}/backups")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    home = tmp_path_factory.mktemp("operator")
    (home / "quorate").symlink_to(ROOT)
    wheel = _make_wheels(home / "wheels")
    with ExitStack() as stack:
        network = Network(home, HOSTS, ENDPOINT)
        stack.callback(network.close)
        stack.callback(lambda: print(network.journals()))
        _start_s3(network, stack)
        cluster = Cluster(network, home, wheel)
        assert "Save a copy of that master key" in cluster.install()
        cluster.shell(STEPS["secrets"].replace("https://s3.example.com", S3_URL))
        cluster.shell(STEPS["start"])
        printed = cluster.shell(STEPS["credentials"])
        stack.callback(cluster.stop_application)
        cluster.start_application(json.loads(printed[printed.rindex("\n{") :])["AccessKey"])
        yield cluster


def test_every_command_block_of_the_page_is_run_here():
    assert PAGE.count("```sh") == len(STEPS)
    assert " ".join(STEPS) == (
        "describe install secrets start credentials backup restore cores functions upgrade renew reset"
    )


def test_units_are_valid_and_run_confined(cluster):
    host = HOSTS[0]
    assert not cluster.ssh(host, "sudo systemd-analyze verify /etc/systemd/system/*.service 2>&1")
    for unit in UNITS:
        cluster.ssh(host, f"sudo systemd-analyze security --threshold 20 {unit}")
        for relation in ("Wants", "After"):
            assert "time-sync-for-quorate.service" in cluster.show(host, unit, relation)
        process = f"/proc/{cluster.show(host, unit, 'MainPID')}"
        assert cluster.ssh(host, f"stat --format %U {process}") == "quorate"
        status = cluster.ssh(host, f"cat {process}/status").splitlines()
        assert {"CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2"} <= set(status)
        assert re.search(r"^\S+ /etc \S+ ro,", cluster.ssh(host, f"cat {process}/mounts"), re.M)
        assert cluster.show(host, unit, "NRestarts") == "0"


def test_hosts_keep_their_secrets_private_and_lack_those_of_the_operator(cluster):
    files = "/etc/quorate /var/lib/quorate /var/log/quorate"
    assert not cluster.ssh(HOSTS[0], f"find {files} -type f -readable 2>/dev/null || true")
    folders = cluster.ssh(HOSTS[0], "sudo ls /etc/quorate/secrets/certs").split()
    assert folders == ["admin", "endpoint", "router", "storagenode"]


@pytest.mark.parametrize("host", HOSTS)
def test_unsigned_and_plain_requests_are_refused(cluster, host):
    curl = 'curl -s --cacert "$AWS_CA_BUNDLE" -d {} -H "X-Amz-Target: DynamoDB_20120810.ListTables"'
    curl += ' -H "Content-Type: application/x-amz-json-1.0"'
    assert "MissingAuthenticationToken" in cluster.shell(f"{curl} https://{host}:8000")
    assert "requires TLS" in cluster.shell(f"{curl} http://{host}:8000")
    trail = "sudo cat /var/log/quorate/router-audit.jsonl"
    wait_until(lambda: "MissingAuthenticationToken" in cluster.ssh(host, trail), 30, "audited")


def test_processes_talk_tls_and_refuse_a_command_without_certificate(cluster):
    for port in (7200, 8002, 8102):
        metrics = cluster.ssh(HOSTS[0], f"curl -s http://127.0.0.1:{port}/metrics")
        assert "\nquorate_tls_trusted_authorities" in metrics
    said = cluster.shell("env -u QUORATE_CLUSTER_TLS quorate status 2>&1 || echo failed")
    assert "does not answer" in said
    assert said.endswith("failed")


def test_the_doctor_can_make_every_check_inside_the_sandboxes(cluster):
    sound = {"processes", "zones", "redundancy", "access", "https", "certificates", "store"}

    def makes_every_check():
        said = cluster.shell(
            "quorate doctor --json --clock-offset-max-ms 20000 --timeout 30 || true"
        )
        print(said)
        checks = json.loads(said)["checks"]
        passed = {each["check"] for each in checks if each["state"] == "passed"}
        return passed >= sound and not any(each["unchecked"] for each in checks)

    wait_until(makes_every_check, 120, "every check is made")


def test_killed_process_is_restarted_and_a_wrong_setting_is_not(cluster):
    host, unit = HOSTS[2], "quorate-storagenode"
    cluster.ssh(host, f"sudo systemctl kill --signal KILL {unit}")
    wait_until(lambda: cluster.show(host, unit, "NRestarts") == "1", 30, "restarted", 0.2)

    cluster.ssh(host, "echo QUORATE_COMPRESSION=wrong | sudo tee /etc/quorate/storagenode.env")
    cluster.ssh(host, f"sudo systemctl restart {unit}")
    wait_until(lambda: cluster.show(host, unit, "ActiveState") == "failed", 30, "given up", 0.2)
    assert cluster.show(host, unit, "ExecMainStatus") == "2"

    cluster.ssh(host, f"sudo rm /etc/quorate/storagenode.env && sudo systemctl start {unit}")
    cluster.shell("quorate wait")
    cluster.wait_for_writes()


def test_one_setting_adds_a_storage_node_and_a_router_to_a_host(cluster):
    host, further = HOSTS[0], ("quorate-storagenode-1", "quorate-router-1")
    drop_in = "/etc/systemd/system/quorate-storagenode.service.d"
    cluster.ssh(host, f"sudo mkdir {drop_in}")
    cluster.ssh(host, f"printf '[Service]\\nNice=1\\n' | sudo tee {drop_in}/override.conf")
    cluster.shell(STEPS["cores"] + 'nodes_per_host "${hosts[1]}" many || true')

    def nodes() -> dict[str, tuple[str, bool]]:
        status = json.loads(cluster.shell("quorate status --json || true"))
        return {each["name"]: (each["host"], each["is_reachable"]) for each in status["nodes"]}

    expected = {name: (name, True) for name in HOSTS} | {f"{host}_1": (host, True)}
    wait_until(lambda: nodes() == expected, 90, "a fourth node", 1.0)
    cluster.ssh(
        host, "curl -sf --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:8003/readyz"
    )
    assert cluster.show(host, further[0], "Nice") == "1"
    for unit in further:
        assert cluster.show(host, unit, "NoNewPrivileges") == "yes"
        assert cluster.show(HOSTS[1], unit, "ExecMainStatus") == "2"
    assert "expected 1 to 64" in cluster.ssh(HOSTS[1], f"sudo journalctl -u {further[0]}")
    cluster.shell('nodes_per_host "${hosts[1]}" 1; quorate wait')
    cluster.ssh(HOSTS[1], "sudo systemctl reset-failed")
    cluster.wait_for_writes()


def test_a_function_cannot_read_the_master_key_and_is_held_to_its_memory(cluster):
    folder = "/etc/quorate/secrets"
    secrets = f"{folder}/master.key {folder}/root.key {folder}/certs/admin/tls.key"
    cluster.ssh(HOSTS[0], f"sudo -u quorate ls {secrets}")
    cluster.shell(STEPS["functions"])
    ca_file = re.search(r"`AWS_CA_BUNDLE=(\S+)`", PAGE)[1]
    program = ROOT / "tests/containers/function_client.py"
    said = cluster.shell(f"python {program} $AWS_ENDPOINT_URL {ca_file} {secrets}")
    users = {cluster.ssh(host, "id -u quorate-functions") for host in HOSTS}
    assert re.match(r"as user (\d+), it reads none of 3 secrets", said)[1] in users
    cluster.ssh(HOSTS[0], "sudo systemd-analyze security --threshold 20 quorate-functions")
    assert cluster.ssh(HOSTS[0], "stat --format %U:%a /run/quorate-functions.sock") == "quorate:600"
    cluster.shell("aws lambda delete-function --function-name reader")


def test_writes_go_on_without_a_host_and_it_returns_by_itself(cluster):
    cluster.network.power_off(HOSTS[0])  # the one that the application is connected to
    cluster.wait_for_writes()
    console = cluster.shell("unset AWS_CA_BUNDLE; quorate console --no-browser; exit")
    assert console in [f"https://{name}:8000/console/" for name in (ENDPOINT, *HOSTS[1:])]
    cluster.network.boot(HOSTS[0])
    cluster.shell("quorate wait")
    assert [cluster.show(HOSTS[0], unit, "ActiveState") for unit in UNITS] == ["active"] * 3


def test_upgrade_stops_every_process_cleanly_and_starts_the_new_installation(cluster):
    link = "readlink /opt/quorate/current"
    before = {host: cluster.ssh(host, link) for host in HOSTS}
    cursor = "sudo journalctl --cursor-file /tmp/cursor"
    for host in HOSTS:
        cluster.ssh(host, f"{cursor} --lines 1")
        cluster.ssh(host, "sudo systemctl start quorate-functions")
    cluster.shell(STEPS["upgrade"])
    cluster.wait_for_writes()
    for host in HOSTS:
        release = cluster.ssh(host, link)
        assert release != before[host]
        journal = cluster.ssh(host, cursor)
        for unit in (*UNITS, "quorate-functions"):
            assert f"{unit}.service: Deactivated successfully" in journal
            pid = cluster.show(host, unit, "MainPID")
            assert cluster.ssh(host, f"cat /proc/{pid}/cmdline").startswith(release)


def test_installation_without_an_engine_changes_nothing(cluster):
    state = "readlink /opt/quorate/current; ls /opt/quorate/releases"
    before = cluster.ssh(HOSTS[0], state)
    said = cluster.ssh(HOSTS[0], "! sudo quorate-systemd/install /wheels/pyjwt-*.whl 2>&1")
    assert "storage nodes need plyvel" in said
    assert cluster.ssh(HOSTS[0], state) == before


def test_renewed_certificates_are_served_without_a_restart(cluster):
    def served() -> list[str]:
        ask = "curl -s -o /dev/null -w '%{certs}' --cacert \"$AWS_CA_BUNDLE\""
        answers = [cluster.shell(f"{ask} https://{host}:8000/ping") for host in HOSTS]
        return [re.search(r"-----BEGIN.*?-----END", each, re.DOTALL)[0] for each in answers]

    before = served()
    cluster.shell(STEPS["renew"])
    renewed = cluster.shell('cat "$secrets/certs/endpoint/tls.crt"')
    assert not any(each in renewed for each in before)
    wait_until(lambda: all(each in renewed for each in served()), 30, "new certificates", 0.2)
    cluster.wait_for_writes()


def test_root_key_can_be_replaced(cluster):
    show = 'cat "$secrets/root.key"'
    before, printed, after = map(cluster.shell, (show, STEPS["reset"], show))
    assert after != before
    assert after.split()[-1] not in printed
    cluster.shell("quorate wait")
    cluster.wait_for_writes()


def test_the_saved_secrets_and_the_bucket_bring_the_cluster_back_on_empty_hosts(cluster):
    def application(action: str) -> str:
        program = ROOT / "tests/containers/application.py"
        return cluster.shell(f"""
            AWS_CA_BUNDLE=$secrets/certs/ca.crt AWS_SHARED_CREDENTIALS_FILE=$secrets/root.key \
                python {program} {action} https://$endpoint:8000 us-east-1 application.json
        """)

    cluster.stop_application()
    application("write")
    cluster.shell(STEPS["backup"])
    for host in HOSTS:
        cluster.network.erase(host)
    cluster.install()
    assert "encrypted under the master key" in cluster.shell(STEPS["start"])
    cluster.shell(STEPS["restore"])
    assert "items are the same" in application("read")
