"""What can be known of containers without an engine."""

import io
import json
import os
import subprocess
import sys
import tarfile

import pytest
import yaml

from tests.chaos import containers
from tests.chaos.containers import NOWHERE, ContainerCluster, Engine, entry_of, find_engine
from tests.containers.compose import derived, free_ports, load, port_count
from tests.containers.inside import Report, archive
from tests.containers.load import nothing
from tests.kubernetes.manifests import write_own


def inspected(service="storage-az2-0", *, running=True, **state):
    return {
        "Id": f"id-of-{service}",
        "Config": {
            "Labels": {"com.docker.compose.service": service, "com.docker.compose.project": "p"},
            "Cmd": ["storagenode", "--name", service, "--az", "az2"],
        },
        "State": {
            "Running": running,
            "Status": "running" if running else "exited",
            "Pid": 7,
            **state,
        },
        "NetworkSettings": {
            "Networks": {"p_cluster": {"IPAddress": "172.30.0.5"}},
            "Ports": {"8000/tcp": [{"HostIp": "127.0.0.1", "HostPort": "4711"}], "7000/tcp": None},
        },
    }


def test_a_container_as_a_process():
    entry = entry_of(inspected())
    assert entry["role"] == "storagenode"
    assert (entry["name"], entry["az"], entry["pid"]) == ("storage-az2-0", "az2", 7)
    assert entry["metrics"] == "http://172.30.0.5:9090/metrics"
    assert entry["http"] == "http://127.0.0.1:4711"
    assert entry_of(inspected(running=False))["metrics"] == NOWHERE
    assert entry_of(inspected("prometheus")) is None
    bare = inspected("router-0")
    bare["NetworkSettings"] = {"Networks": None, "Ports": None}
    assert entry_of(bare)["http"] == ""


@pytest.fixture
def bin_directory(tmp_path, monkeypatch):
    """The only place where commands are found."""
    monkeypatch.setenv("PATH", f"{tmp_path}{os.pathsep}/bin")
    monkeypatch.setattr(
        containers.shutil,
        "which",
        lambda word: str(tmp_path / word) if (tmp_path / word).exists() else None,
    )

    def add(name, script):
        path = tmp_path / name
        path.write_text(f"#!/bin/sh\n{script}\n")
        path.chmod(0o755)

    return add


def test_engines_are_found_with_whatever_compose_they_have(bin_directory):
    assert find_engine() == "docker does not answer, podman does not answer"
    bin_directory("docker", '[ "$1" = info ]')
    assert find_engine() == "docker has no compose, podman does not answer"
    bin_directory("podman", '[ "$1" = info ] || [ "$1 $2" = "compose version" ]')
    assert find_engine() == Engine("podman", ("podman", "compose"))
    bin_directory("docker-compose", "exit 0")
    assert find_engine() == Engine("docker", ("docker-compose",))
    bin_directory("docker", "exit 0")
    assert find_engine() == Engine("docker", ("docker", "compose"))


def test_a_command_that_fails_ends_with_what_it_said(bin_directory):
    bin_directory("docker", "echo no such thing >&2; exit 3")
    with pytest.raises(SystemExit, match="no such thing"):
        Engine("docker", ()).run("inspect", "x")


def test_a_project_without_containers(bin_directory):
    bin_directory("docker", "exit 0")
    with pytest.raises(SystemExit, match="no containers of a compose project p"):
        ContainerCluster(Engine("docker", ()), "p").start()


def test_a_cut_container_is_connected_under_its_name_again(bin_directory, tmp_path):
    content = json.dumps([inspected(), inspected("router-0")])
    (tmp_path / "all.json").write_text(content)
    script = f"""echo "$@" >> {tmp_path}/calls
case "$1" in ps) echo a b;; inspect) cat {tmp_path}/all.json;; esac"""
    bin_directory("docker", script)
    cluster = ContainerCluster(Engine("docker", ()), "p")
    assert [entry["name"] for entry in cluster.processes()] == ["router-0", "storage-az2-0"]
    with cluster.cut_off("storage-az2-0"):
        pass
    calls = (tmp_path / "calls").read_text().splitlines()
    cuts = [call for call in calls if call.startswith("network")]
    assert cuts == [
        "network disconnect p_cluster id-of-storage-az2-0",
        "network connect --alias storage-az2-0 p_cluster id-of-storage-az2-0",
    ]


def test_endpoints_are_those_of_routers_that_run(bin_directory, tmp_path):
    routers = [inspected(f"router-{n}", running=n != 1) for n in range(3)]
    for number, router in enumerate(routers):
        router["NetworkSettings"]["Ports"]["8000/tcp"][0]["HostPort"] = str(4000 + number)
    (tmp_path / "all.json").write_text(json.dumps(routers))
    bin_directory("docker", f"""case "$1" in ps) echo a;; *) cat {tmp_path}/all.json;; esac""")
    cluster = ContainerCluster(Engine("docker", ()), "p")
    assert cluster.endpoints() == ["http://127.0.0.1:4000", "http://127.0.0.1:4002"]


def test_the_compose_file_under_a_name_of_its_own():
    source = load()
    ports = free_ports(port_count(source))
    assert len(set(ports)) == len(ports) == 5
    made = derived(source, "image:tag", ports)
    assert "name" not in made
    assert set(made["services"]) == {name for name in source["services"] if name != "prometheus"}
    assert made["volumes"] == {name: {} for name in source["volumes"] if name != "prometheus"}
    published = []
    for name, service in made["services"].items():
        assert service["image"] == "image:tag"
        assert "build" not in service
        same = {
            k: v
            for k, v in source["services"][name].items()
            if k not in ("build", "image", "ports")
        }
        assert {k: v for k, v in service.items() if k not in ("image", "ports")} == same
        published += service.get("ports", ())
    assert sorted(int(port.split(":")[1]) for port in published) == sorted(ports)
    assert sorted(port.split(":")[2] for port in published) == ["50051"] * 3 + ["8000"] * 2


def test_programs_find_all_they_import_in_their_archive(tmp_path):
    with tarfile.open(fileobj=io.BytesIO(archive())) as tar:
        tar.extractall(tmp_path)
    code = (
        f"import sys; sys.path.insert(0, {str(tmp_path)!r}); import load, smoke;"
        "print(load.client_of('http://127.0.0.1:9').meta.service_model.service_name)"
    )
    # Without the packages of this environment, as in an image that has none.
    words = [sys.executable, "-I", "-S", "-c", code]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.stdout.strip() == "dynamodb", done.stderr


def test_a_report_adds_up():
    report = Report()
    report.add(
        "one", 2.0, {**nothing(), "requests": 5, "repeated": 1, "repeats": 2, "longest_s": 0.5}
    )
    report.add(
        "two", 3.0, {**nothing(), "requests": 7, "failed": 1, "errors": {"no": 1}, "longest_s": 0.1}
    )
    assert report.render().splitlines()[-1].split()[1:7] == ["12", "1", "2", "1", "0", "0.50"]


def test_manifests_are_changed_where_they_have_something(tmp_path):
    own = write_own(tmp_path, {"az1": "here", "az2": "there"}, "r.example:5000/q:7", 3, {"az2": 2})
    content = yaml.safe_load((own / "kustomization.yaml").read_text())
    assert content["images"] == [{"name": "quorate", "newName": "r.example:5000/q", "newTag": "7"}]
    documents = [
        document
        for path in (own / content["resources"][0]).glob("*.yaml")
        for document in yaml.safe_load_all(path.read_text())
        if path.name != "kustomization.yaml"
    ]
    sets = {d["metadata"]["name"]: d for d in documents if d["kind"] == "StatefulSet"}
    assert {each["name"] for each in content["replicas"]} <= sets.keys()
    for patch in content["patches"]:
        for change in yaml.safe_load(patch["patch"]):
            *way, last = change["path"].removeprefix("/").split("/")
            for document in (
                [sets[patch["target"]["name"]]] if "name" in patch["target"] else sets.values()
            ):
                place = document
                for key in way:
                    place = place[key]
                assert (last.replace("~1", "/") in place) == (change["op"] == "replace")
