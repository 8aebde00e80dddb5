"""Deployment files: they parse, what they refer to exists, their flags and variables are the processes' own."""

import json
import re
import runpy
import shlex
import subprocess
from pathlib import Path

import pytest
import yaml

from cli.up.local_cluster import UpOptions, plan_cluster
from runtime.process.all_settings import SETTINGS, parser_of
from runtime.settings.flags import parse_regions
from runtime.settings.setting import PROCESSES
from tests.containers.compose import mount_of
from tests.containers.manual import blocks_of

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
KUBERNETES = DEPLOY / "kubernetes"
PREFIX = "QUORATE_"
METRICS_PORT = 9090
# Read by runtime/process/logging_setup.py, by commands that are run in the container, and by deploy/image/quorate.
OTHER_VARIABLES = {"QUORATE_LOG_LEVEL", "QUORATE_ADMIN", "QUORATE_SECRETS_DIR", "TMPDIR"}


def _variables(process: str) -> set[str]:
    return {setting.variable for setting in SETTINGS if process in setting.of}


def _accepts(process: str, flags: list[str], environment: dict[str, str]) -> None:
    """The process's parser takes these flags and variables."""
    parser = parser_of(process, "")
    parser._environment = environment
    parser.parse_args(flags)


def _image() -> tuple[dict[str, str], list[tuple[str, str]]]:
    """Variables and instructions of the last stage and of the whole Dockerfile."""
    text = re.sub(r"\\\n", " ", (DEPLOY / "Dockerfile").read_text())
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    instructions = [
        (word.upper(), rest.strip()) for word, _, rest in (line.partition(" ") for line in lines)
    ]
    environment: dict[str, str] = {}
    for word, rest in instructions:
        if word == "FROM":
            environment = {}
        elif word == "ENV":
            environment.update(part.split("=", 1) for part in shlex.split(rest))
    return environment, instructions


IMAGE_ENVIRONMENT, INSTRUCTIONS = _image()
IMAGE_VARIABLES = {k: v for k, v in IMAGE_ENVIRONMENT.items() if k.startswith(PREFIX)}
COMPOSE = yaml.safe_load((DEPLOY / "docker-compose.yml").read_text())
REGIONS = yaml.safe_load((DEPLOY / "docker-compose.regions.yml").read_text())
STRETCH = yaml.safe_load((DEPLOY / "docker-compose.stretch.yml").read_text())
each_compose_file = pytest.mark.parametrize(
    "compose", [COMPOSE, REGIONS, STRETCH], ids=["cluster", "regions", "stretch"]
)


def _ours(compose: dict) -> dict[str, dict]:
    services = compose["services"].items()
    return {name: s for name, s in services if s.get("command", [""])[0] in PROCESSES}


def _needed_bundles(process: str) -> dict[str, str]:
    """By where they are mounted."""
    needed = {"/secrets/process": process, "/secrets/operator": "operator"}
    return needed | ({"/secrets/endpoint": "endpoint"} if process == "router" else {})


OURS = _ours(COMPOSE)


def _documents() -> list[dict]:
    documents = []
    for resource in yaml.safe_load((KUBERNETES / "kustomization.yaml").read_text())["resources"]:
        documents += [d for d in yaml.safe_load_all((KUBERNETES / resource).read_text()) if d]
    return documents


DOCUMENTS = _documents()


def _of(kind: str) -> dict[str, dict]:
    return {d["metadata"]["name"]: d for d in DOCUMENTS if d["kind"] == kind}


WORKLOADS = {**_of("StatefulSet"), **_of("Deployment")}
del WORKLOADS["secrets"]  # not a process of the cluster


# the local cluster


def test_the_supervisors_command_lines_are_accepted(tmp_path):
    numbers = iter(range(2000, 2100))
    plan = plan_cluster(
        UpOptions(data_dir=tmp_path, insecure=True, fsync=False, routers=2),
        lambda name, host, wanted=0, *, shared=False: wanted or next(numbers),
        {},
        "/",
        ["quorate"],
    )
    for process in plan.processes:
        _accepts(process.argv[1], process.argv[2:], {})


# Dockerfile


def test_image_is_built_from_everything_that_is_installed():
    """The Dockerfile copies the whole context, which .dockerignore keeps to what is listed here."""
    assert ("COPY", ". .") in INSTRUCTIONS
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    assert lines[0] == "*"
    allowed = {line[1:] for line in lines if line.startswith("!")}
    packages = {path.parent.name for path in ROOT.glob("*/py.typed")}
    assert allowed == {
        "pyproject.toml",
        "setup.py",
        "README.md",
        "LICENSE",
        "deploy/image",
        *packages,
    }


def test_dockerfile_ends_as_another_user_with_a_health_check():
    words = [word for word, _ in INSTRUCTIONS]
    last = dict(INSTRUCTIONS)
    assert words.index("USER") < words.index("ENTRYPOINT")
    assert int(last["USER"].split(":")[0]) > 0
    assert json.loads(last["ENTRYPOINT"]) == ["quorate-entrypoint"]
    assert "/healthcheck.py" in last["HEALTHCHECK"]
    assert "QUORATE_INSECURE" not in IMAGE_ENVIRONMENT


@pytest.mark.parametrize(
    ("command", "environment", "port"),
    [
        ("python /bin/quorate router --tls /tls --name local", {}, METRICS_PORT),
        ("python /bin/quorate local", {}, 8000),
        ("python /bin/quorate local --tls=/tls", {}, 8000),
        ("python /bin/quorate local", {"QUORATE_HTTP_PORT": "4566"}, 4566),
        ("docker-init -- quorate-entrypoint local --http-port 81", {"QUORATE_HTTP_PORT": "1"}, 81),
    ],
)
def test_the_health_check_finds_its_port(command, environment, port):
    target_of = runpy.run_path(str(DEPLOY / "image" / "healthcheck.py"))["target_of"]
    assert target_of(command.split(), environment) == (int(port), "local --tls" in command)


@pytest.mark.parametrize(
    ("command", "given", "expected"),
    [
        ("storagenode", {}, "||/data/."),
        ("local", {}, "0.0.0.0|true|"),
        ("local", {"QUORATE_DATA_DIR": "/data", "QUORATE_INSECURE": "no"}, "0.0.0.0|no|/data"),
    ],
)
def test_the_entry_point_changes_only_the_defaults_of_local(tmp_path, command, given, expected):
    program = tmp_path / "quorate"
    program.write_text('#!/bin/sh\necho "$1 $QUORATE_HOST|$QUORATE_INSECURE|$QUORATE_DATA_DIR"')
    program.chmod(0o755)
    shown = subprocess.check_output(
        [DEPLOY / "image" / "quorate-entrypoint", command],
        env={**IMAGE_VARIABLES, **given, "PATH": str(tmp_path)},
        text=True,
    )
    assert shown == f"{command} {expected}\n"


def test_image_variables_are_flags_and_their_ports_are_exposed():
    known = set.union(*(_variables(process) for process in PROCESSES))
    assert set(IMAGE_VARIABLES) <= known
    exposed = set(dict(INSTRUCTIONS)["EXPOSE"].split())
    listening = {v.rpartition(":")[2] for k, v in IMAGE_VARIABLES.items() if k.endswith("_LISTEN")}
    assert listening == exposed
    assert IMAGE_VARIABLES["QUORATE_METRICS_LISTEN"].endswith(f":{METRICS_PORT}")


# Compose


def _hosts(text: str) -> list[tuple[str, str]]:
    return re.findall(r"([A-Za-z][\w.-]*):(\d+)", text)


@pytest.mark.parametrize(
    ("compose", "name"), [(c, name) for c in (COMPOSE, REGIONS, STRETCH) for name in _ours(c)]
)
def test_compose_process(compose, name):
    ours = _ours(compose)
    service = ours[name]
    process, *flags = service["command"]
    environment = service["environment"]
    assert all(isinstance(value, str) for value in environment.values()), (
        "YAML made it something else"
    )
    assert set(environment) <= _variables(process) | OTHER_VARIABLES
    relevant = {k: v for k, v in IMAGE_VARIABLES.items() if k in _variables(process)}
    _accepts(process, flags, {**relevant, **environment})
    assert flags[flags.index("--name") + 1] == name
    assert "QUORATE_INSECURE" not in environment
    (secrets,) = (each for each in compose["services"].values() if "entrypoint" in each)
    written = dict(volume.split(":")[:2] for volume in secrets["volumes"])
    mounts = [volume.split(":") for volume in service["volumes"] if ":/secrets" in volume]
    needed, folder = _needed_bundles(process), "/bundles"
    asked, _, port = environment["QUORATE_ADMIN"].partition(":")
    assert compose is COMPOSE or asked.rpartition("-")[2] == name.rpartition("-")[2]
    if compose is not COMPOSE:
        folder += "/" + ours[asked]["environment"]["QUORATE_REGION"]
    if compose is not COMPOSE and not name.startswith("stretch-"):
        needed["/secrets/region"] = "region"
    expected = {path: (f"{folder}/{bundle}", "ro") for path, bundle in needed.items()}
    if "QUORATE_STRETCH_CATALOG" in environment:
        expected["/secrets/stretch"] = ("/bundles/stretch/regions", "ro")
    assert {path: (written[source], mode) for source, path, mode in mounts} == expected
    assert ours[asked]["command"][0] == "admin"
    assert port == IMAGE_VARIABLES["QUORATE_GRPC_LISTEN"].rpartition(":")[2]
    own = [value for key, value in environment.items() if key not in OTHER_VARIABLES]
    text = " ".join([*flags, *own])
    for host, port in _hosts(text):
        other = ours[host]
        kind = {"storagenode": "LINK", "router": "REGION"}[other["command"][0]]
        listens = {**IMAGE_VARIABLES, **other["environment"]}[f"QUORATE_{kind}_LISTEN"]
        assert port == listens.rpartition(":")[2]


def test_compose_has_the_cluster_that_it_describes():
    storage = [s for s in OURS.values() if s["command"][0] == "storagenode"]
    zones = {s["command"][s["command"].index("--az") + 1] for s in storage}
    assert (len(storage), len(zones)) == (3, 3)
    assert sum(s["command"][0] == "router" for s in OURS.values()) == 2
    members = storage[0]["environment"]["QUORATE_INITIAL_CLUSTER"].split(",")
    for service in storage:
        flags = service["command"]
        name, az, advertise = (flags[flags.index(f) + 1] for f in ("--name", "--az", "--advertise"))
        assert f"{name}@{az}={advertise}" in members
    assert len(members) == 3


@each_compose_file
def test_processes_in_compose_share_writable_volumes_for_backups_and_buckets(compose):
    made = re.search(r"install --directory --owner=quorate .*", (DEPLOY / "Dockerfile").read_text())
    for variable in ("QUORATE_BACKUP_STORE", "QUORATE_BUCKETS"):
        sources = set()
        for service in _ours(compose).values():
            if variable in _variables(service["command"][0]):
                path = service["environment"][variable]
                assert path in made[0].split()  # else a new volume belongs to root
                (mount,) = (each for each in service["volumes"] if each.endswith(f":{path}"))
                sources.add(mount)
        # The stretch cluster has a backup store of its own.
        assert len(sources) == 1 + (compose is STRETCH and variable == "QUORATE_BACKUP_STORE")


@each_compose_file
def test_each_admin_in_compose_has_a_function_runner_that_shares_only_its_socket(compose):
    services = compose["services"]
    for admin in (each for name, each in services.items() if name.startswith("admin")):
        socket = admin["environment"]["QUORATE_FUNCTION_RUNNER"]
        folder = str(Path(socket).parent)
        (shared,) = (each for each in admin["volumes"] if each.endswith(f":{folder}:ro"))
        (runner,) = (s for s in services.values() if shared.removesuffix(":ro") in s["volumes"])
        assert runner["command"] == ["function-runner", "--socket", socket]
        assert not runner.keys() & {"environment", "pid", "network_mode"}
        user, group = runner["user"].split(":")
        assert not {user, group} & {"0", *dict(INSTRUCTIONS)["USER"].split(":")}
        assert admin["group_add"] == [group]
        own = {mount_of(each)[0] for each in runner["volumes"]}
        others = [each for s in services.values() if s is not runner for each in s["volumes"]]
        assert [each for each in others if mount_of(each)[0] in own] == [shared]


@pytest.mark.parametrize("compose", [REGIONS, STRETCH], ids=["regions", "stretch"])
def test_regions_in_compose_know_each_other(compose):
    admins = [s for name, s in compose["services"].items() if name.startswith("admin-")]
    told = {admin["environment"]["QUORATE_REGION_ENDPOINTS"] for admin in admins}
    (text,) = told
    endpoints = parse_regions(text)
    assert set(endpoints) == {admin["environment"]["QUORATE_REGION"] for admin in admins}
    for name, endpoint in endpoints.items():
        router = compose["services"][endpoint.partition(":")[0]]
        assert router["environment"]["QUORATE_REGION"] == name


@each_compose_file
def test_compose_references_exist_and_ports_stay_on_loopback(compose):
    published = []
    for service in compose["services"].values():
        assert set(service) <= {
            *(
                "image",
                "build",
                "pull_policy",
                "restart",
                "stop_grace_period",
                "networks",
                "read_only",
                "cap_drop",
            ),
            *("security_opt", "command", "environment", "volumes", "depends_on", "ports"),
            *("entrypoint", "user", "network_mode", "healthcheck", "tmpfs", "group_add"),
        }
        assert set(service.get("networks", [])) <= set(compose["networks"])
        assert set(service.get("depends_on", [])) <= set(compose["services"])
        for volume in service.get("volumes", []):
            source = mount_of(volume)[0]
            if source.startswith("."):
                assert (DEPLOY / source).exists()
            elif volume.endswith(":/backups"):  # a volume would go with the data
                assert re.fullmatch(r"\$(STRETCH_)?BACKUP_FOLDER", source)
            else:
                assert source in compose["volumes"]
        for port in service.get("ports", []):
            assert port.startswith("127.0.0.1:")
            published.append(port.rsplit(":", 1)[0])
    assert len(set(published)) == len(published)
    # Newer versions of compose build all services at the same time, and one image can be made by one of them only.
    (build,) = (service["build"] for service in compose["services"].values() if "build" in service)
    assert (DEPLOY / build["context"]).resolve() == ROOT
    assert (ROOT / build["dockerfile"]).exists()


def test_compose_files_of_one_project_share_no_service_or_volume():
    for kind in ("services", "volumes"):
        names = [name for compose in (COMPOSE, REGIONS, STRETCH) for name in compose[kind]]
        assert len(names) == len(set(names))


def test_each_region_in_compose_has_one_vote_in_the_stretch_cluster():
    services, members = STRETCH["services"], []
    for short in ("use1", "use2", "usw2"):
        region = services[f"router-{short}"]["environment"]["QUORATE_REGION"]
        flags = services[f"stretch-storage-{short}"]["command"]
        name, az, advertise = (flags[flags.index(f) + 1] for f in ("--name", "--az", "--advertise"))
        assert az == region
        members.append((name, az, advertise))
    expected = {
        "QUORATE_INITIAL_CLUSTER": ",".join("{}@{}={}".format(*each) for each in members),
        "QUORATE_STRETCH_REGIONS": ",".join(az for _, az, _ in members),
        "QUORATE_STRETCH_CATALOG": ",".join(address for _, _, address in members),
    }
    prefixes = ("stretch-storage-", "stretch-admin-", ("router-", "admin-"))
    for prefix, (variable, value) in zip(prefixes, expected.items(), strict=True):
        found = {s["environment"][variable] for n, s in services.items() if n.startswith(prefix)}
        assert found == {value}


@pytest.mark.parametrize("file", ["quorate.env", "region.env"])
def test_the_variables_for_a_stretch_cluster_under_systemd_are_accepted(file):
    given = dict(line.split("=", 1) for line in blocks_of("strong-tables.md", "file")[file].split())
    assert set(given) <= set.union(*map(_variables, PROCESSES))
    if file == "quorate.env":
        _accepts("storagenode", ["--data-dir=/data"], given)
    _accepts("admin", ["--catalog=host:7000"], given)


def test_no_web_page_reaches_prometheus_or_grafana():
    prometheus = COMPOSE["services"]["prometheus"]
    assert "ports" not in prometheus
    assert "--web.cors.origin=none" in prometheus["command"]
    grafana = yaml.safe_load((DEPLOY / "grafana/compose.yml").read_text())["services"]["grafana"]
    (host,) = {port.partition(":")[0] for port in grafana["ports"]}
    assert grafana["environment"] == {"GF_SERVER_DOMAIN": host, "GF_SERVER_ENFORCE_DOMAIN": "true"}


def test_prometheus_scrapes_every_process():
    config = yaml.safe_load((DEPLOY / "prometheus" / "prometheus.yml").read_text())
    targets = {
        target: job["job_name"]
        for job in config["scrape_configs"]
        for group in job["static_configs"]
        for target in group["targets"]
    }
    assert targets == {f"{name}:{METRICS_PORT}": s["command"][0] for name, s in OURS.items()}


def test_prometheus_rules_are_rules():
    folder = DEPLOY / "prometheus"
    config = yaml.safe_load((folder / "prometheus.yml").read_text())
    jobs = {job["job_name"] for job in config["scrape_configs"]}
    for name in config["rule_files"]:
        for group in yaml.safe_load((folder / name).read_text())["groups"]:
            for rule in group["rules"]:
                assert set(rule) <= {"alert", "expr", "for", "labels", "annotations"}
                assert rule["expr"].count("(") == rule["expr"].count(")")
                for text in re.findall(r'job=~"([^"]*)"', rule["expr"]):
                    assert set(text.split("|")) <= jobs


# Kubernetes


def test_kustomization_lists_every_file():
    listed = set(yaml.safe_load((KUBERNETES / "kustomization.yaml").read_text())["resources"])
    assert listed == {p.name for p in KUBERNETES.glob("*.yaml")} - {"kustomization.yaml"}


def test_kubernetes_documents_are_whole_and_unique():
    seen = set()
    for document in DOCUMENTS:
        assert {"apiVersion", "kind", "metadata"} <= document.keys()
        name = document["metadata"]["name"]
        assert (document["kind"], name) not in seen
        seen.add((document["kind"], name))
        assert document["metadata"]["namespace"] == "quorate"
    kinds = {kind for kind, _ in seen}
    assert kinds >= {"ConfigMap", "Service", "StatefulSet", "Deployment", "PodDisruptionBudget"}
    # With the set goes all that is in it: a namespace would take the disks along.
    assert not kinds & {"Namespace", "PersistentVolumeClaim", "PersistentVolume", "Secret"}


def _selects(selector: dict[str, str], labels: dict[str, str]) -> bool:
    return selector.items() <= labels.items()


@pytest.mark.parametrize("name", WORKLOADS)
def test_workload(name):
    spec = WORKLOADS[name]["spec"]
    template = spec["template"]
    labels = template["metadata"]["labels"]
    assert _selects(spec["selector"]["matchLabels"], labels)
    (container,) = template["spec"]["containers"]
    (process,) = container["args"]
    assert labels["app.kubernetes.io/component"] == process

    maps = _of("ConfigMap")
    environment = {k: v for k, v in IMAGE_VARIABLES.items() if k in _variables(process)}
    *sources, s3 = container["envFrom"]
    assert s3 == {"secretRef": {"name": "quorate-s3", "optional": True}}
    for source in sources:
        data = maps[source["configMapRef"]["name"]]["data"]
        assert all(isinstance(value, str) for value in data.values())
        assert set(data) <= _variables(process) | OTHER_VARIABLES
        environment.update(data)
    for variable in container["env"]:
        assert variable["name"] in _variables(process) | OTHER_VARIABLES
        value = variable.get("value", f"{name}-0")
        for other in re.findall(r"\$\((\w+)\)", value):
            value = value.replace(f"$({other})", environment[other])
        environment[variable["name"]] = value
    _accepts(process, [], environment)

    ports = {port["name"]: port["containerPort"] for port in container["ports"]}
    listening = {
        flag.removeprefix(PREFIX).removesuffix("_LISTEN").lower(): int(value.rpartition(":")[2])
        for flag, value in environment.items()
        if flag.endswith("_LISTEN")
    }
    assert ports == listening
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        assert container[probe]["httpGet"]["port"] == "metrics"
        assert container[probe]["httpGet"]["path"] in ("/healthz", "/readyz")
    patience = (
        container["startupProbe"]["periodSeconds"] * container["startupProbe"]["failureThreshold"]
    )
    assert patience >= 300, "Python may take minutes to start on a busy machine"
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz"
    assert template["spec"]["securityContext"]["runAsNonRoot"] is True
    assert environment["QUORATE_INSECURE"] == "false"
    mounts = {mount["name"]: mount for mount in container["volumeMounts"]}
    secrets = {
        mounts.pop(volume["name"])["mountPath"]: volume["secret"]["secretName"]
        for volume in template["spec"]["volumes"]
        if "secret" in volume
    }
    if process == "admin":
        assert {"name": "scratch", "emptyDir": {}} in template["spec"]["volumes"]
        evictable = "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes"
        assert template["metadata"]["annotations"][evictable] == "scratch"
        assert mounts.pop("scratch") == {"name": "scratch", "mountPath": "/tmp"}
    assert secrets == {path: f"quorate-{name}" for path, name in _needed_bundles(process).items()}
    for mount in mounts.values():
        assert mount["name"] in {c["metadata"]["name"] for c in spec["volumeClaimTemplates"]}
        assert Path(mount["mountPath"]) == Path(IMAGE_VARIABLES["QUORATE_DATA_DIR"])

    budgets = [
        budget
        for budget in _of("PodDisruptionBudget").values()
        if _selects(budget["spec"]["selector"]["matchLabels"], labels)
    ]
    assert len(budgets) == 1
    if process == "storagenode":
        assert environment["QUORATE_NAME"] == f"{name}-0"
        zone = labels["quorate/az"]
        assert environment["QUORATE_AZ"] == zone
        member = f"{name}-0@{zone}={environment['QUORATE_ADVERTISE']}"
        assert member in environment["QUORATE_INITIAL_CLUSTER"].split(",")
        # Three sets would else restart their pods at the same time, whatever the budget says.
        assert spec["updateStrategy"]["type"] == "OnDelete"
        assert set(spec["persistentVolumeClaimRetentionPolicy"].values()) == {"Retain"}


@pytest.mark.parametrize("name", _of("Service"))
def test_service_selects_pods_that_have_its_ports(name):
    spec = _of("Service")[name]["spec"]
    chosen = [
        workload["spec"]["template"]
        for workload in WORKLOADS.values()
        if _selects(spec["selector"], workload["spec"]["template"]["metadata"]["labels"])
    ]
    assert chosen
    for template in chosen:
        (container,) = template["spec"]["containers"]
        numbers = {port["name"]: port["containerPort"] for port in container["ports"]}
        for port in spec["ports"]:
            assert numbers[port["targetPort"]] == port["port"]


@pytest.mark.parametrize("name", _of("Service"))
def test_no_service_mesh_takes_a_port_with_tls_for_plain_http(name):
    """Istio reads a port's protocol from its name, unless `appProtocol` says another."""
    for port in _of("Service")[name]["spec"]["ports"]:
        protocol = port.get("appProtocol", port["name"].partition("-")[0])
        assert protocol not in ("http", "http2", "grpc")


def test_addresses_name_pods_of_headless_services():
    pods = {
        f"{name}-{n}.{w['spec']['serviceName']}.quorate.svc.cluster.local"
        for name, w in _of("StatefulSet").items()
        for n in range(w["spec"]["replicas"])
    }
    services = _of("Service")
    for workload in _of("StatefulSet").values():
        assert services[workload["spec"]["serviceName"]]["spec"]["clusterIP"] == "None"
    text = " ".join(value for c in _of("ConfigMap").values() for value in c["data"].values())
    hosts = {host for host, _ in _hosts(text)}
    assert hosts == pods | {"admin.quorate.svc.cluster.local"}


def test_commands_may_ask_the_admins_from_every_pod():
    policy = _of("NetworkPolicy")["cluster-to-admin"]["spec"]
    (way,) = policy["ingress"]
    ((source,),) = (way["from"],)
    port = int(_of("ConfigMap")["quorate-client"]["data"]["QUORATE_ADMIN"].rpartition(":")[2])
    assert way["ports"] == [{"port": port}]
    admin = WORKLOADS["admin"]["spec"]["template"]["metadata"]["labels"]
    assert _selects(policy["podSelector"]["matchLabels"], admin)
    for workload in WORKLOADS.values():
        labels = workload["spec"]["template"]["metadata"]["labels"]
        assert _selects(source["podSelector"]["matchLabels"], labels)
        (container,) = workload["spec"]["template"]["spec"]["containers"]
        maps = [
            _of("ConfigMap")[each["configMapRef"]["name"]] for each in container["envFrom"][:-1]
        ]
        assert any("QUORATE_ADMIN" in each["data"] for each in maps)


def _relabelled(target: dict[str, str], rules: list[dict]) -> dict[str, str] | None:
    """What Prometheus makes of a target by rules that keep, drop and replace; None: it is left out."""
    labels = dict(target)
    for rule in rules:
        value = ";".join(labels.get(name, "") for name in rule["source_labels"])
        if rule.get("action") in ("keep", "drop"):
            if bool(re.fullmatch(rule["regex"], value)) == (rule["action"] == "drop"):
                return None
        else:
            assert "action" not in rule
            labels[rule["target_label"]] = value
    return labels


@pytest.mark.parametrize("name", WORKLOADS)
def test_prometheus_finds_pods_under_the_jobs_of_the_alerts(name):
    text = (DEPLOY / "prometheus" / "kubernetes.yml").read_text()
    (config,) = yaml.safe_load(text)["scrape_configs"]
    template = WORKLOADS[name]["spec"]["template"]
    (container,) = template["spec"]["containers"]
    found = []
    for port in container["ports"]:
        target = {
            "__meta_kubernetes_pod_name": f"{name}-0",
            "__meta_kubernetes_pod_phase": "Running",
            "__meta_kubernetes_pod_container_port_name": port["name"],
            **{
                f"__meta_kubernetes_pod_label_{re.sub('[^a-zA-Z0-9]', '_', label)}": value
                for label, value in template["metadata"]["labels"].items()
            },
        }
        for phase in ("Pending", "Succeeded", "Failed", "Unknown"):
            not_running = target | {"__meta_kubernetes_pod_phase": phase}
            assert _relabelled(not_running, config["relabel_configs"]) is None
        labels = _relabelled(target, config["relabel_configs"])
        if labels is not None:
            found.append((port["containerPort"], labels["job"], labels["instance"]))
    process = container["args"][0]
    assert found == [(METRICS_PORT, process, f"{name}-0")]
    assert (
        _relabelled(
            {"__meta_kubernetes_pod_container_port_name": "metrics"}, config["relabel_configs"]
        )
        is None
    )


def test_network_policies_select_something_and_leave_no_listener_forgotten():
    for policy in _of("NetworkPolicy").values():
        selector = policy["spec"]["podSelector"].get("matchLabels", {})
        assert any(
            _selects(selector, w["spec"]["template"]["metadata"]["labels"])
            for w in WORKLOADS.values()
        )
    assert _of("NetworkPolicy")["deny-by-default"]["spec"]["podSelector"] == {}


@pytest.mark.parametrize("process", PROCESSES)
def test_regions_in_kubernetes_change_containers_that_exist(process):
    folder = DEPLOY / "kubernetes-regions"
    patch = yaml.safe_load((folder / "link" / f"{process}.yaml").read_text())["spec"]["template"]
    (container,) = patch["spec"]["containers"]
    assert container["name"] == process
    assert any(
        process == c["name"]
        for w in WORKLOADS.values()
        for c in w["spec"]["template"]["spec"]["containers"]
    )
    environment = {variable["name"]: variable["value"] for variable in container["env"]}
    (mount,), (volume,) = container["volumeMounts"], patch["spec"]["volumes"]
    assert environment["QUORATE_REGION_TLS"] == mount["mountPath"]
    assert mount["name"] == volume["name"]
    assert set(environment) <= _variables(process)
    if process == "router":
        (port,) = container["ports"]
        service, policy = yaml.safe_load_all((folder / "link/service.yaml").read_text())
        assert environment["QUORATE_REGION_LISTEN"] == f"0.0.0.0:{port['containerPort']}"
        assert service["spec"]["ports"][0]["targetPort"] == port["name"]
        assert policy["spec"]["ingress"] == [{"ports": [{"port": port["containerPort"]}]}]
    for region in ("us-east-1", "eu-west-1"):
        settings, told = (
            yaml.safe_load(each["patch"])
            for each in yaml.safe_load((folder / region / "kustomization.yaml").read_text())[
                "patches"
            ]
        )
        assert settings["data"] == {"QUORATE_REGION": region}
        (variable,) = told["spec"]["template"]["spec"]["containers"][0]["env"]
        assert variable["name"] in _variables("admin")
        assert region in parse_regions(variable["value"])
