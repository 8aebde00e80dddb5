"""The Helm chart: what each kind of value renders, what is refused, and that the manifests come from it."""

import json
import re
import subprocess
from pathlib import Path

import pytest
import yaml
from quorate_rollout import CHECKSUM

from quorate import __version__
from runtime.process.all_settings import SETTINGS

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
CHART = DEPLOY / "helm" / "quorate"
STORAGE = [f"StatefulSet/storage-az{number}" for number in (1, 2, 3)]
PROCESSES = [*STORAGE, "Deployment/admin", "Deployment/router"]
ROLES = ("storagenode", "router", "admin", "operator")
TLS = ("ca.crt", "tls.crt", "tls.key")
OWN_SECRETS = {
    "masterKey": "master",
    "rootKey": "root",
    "endpointCertificate": "public",
    "clusterCertificates": {role: f"own-{role}" for role in ROLES},
}
needs_helm = pytest.mark.needs("helm")


def helm(*arguments, values=None):
    """Run helm with these values, and without backups unless they name a store."""
    values = values or {}
    s3 = {"backupStore": "none"} | values.get("s3", {})
    return subprocess.run(
        ["helm", *arguments, "--values=-"],
        input=json.dumps(values | {"s3": s3}),
        capture_output=True,
        text=True,
        check=False,
    )


def by_name(text):
    documents = filter(None, yaml.safe_load_all(text))
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in documents}


def render(**values):
    done = helm("template", "db", CHART, "--namespace=shop", values=values)
    assert done.returncode == 0, done.stderr
    return by_name(done.stdout)


def pod_of(workload):
    return workload["spec"]["template"]["spec"]


def variables_of(workload):
    variables = pod_of(workload)["containers"][0]["env"]
    found = {each["name"]: each.get("value") for each in variables}
    assert len(found) == len(variables), "server-side apply refuses a name that comes twice"
    return found


def source_of(workload, path):
    """Return the name of the Secret or ConfigMap that a file in the container comes from."""
    pod, file = pod_of(workload), Path(path)
    mounts = {each["mountPath"]: each["name"] for each in pod["containers"][0]["volumeMounts"]}
    (volume,) = (each for each in pod["volumes"] if each["name"] == mounts[str(file.parent)])
    if "secret" in volume:
        return volume["secret"]["secretName"]
    sources = [each.get("secret") or each["configMap"] for each in volume["projected"]["sources"]]
    (name,) = (
        source["name"]
        for source in sources
        if {"key": file.name, "path": file.name} in source.get("items", [])
        or ("items" not in source and file.name == "stage")
    )
    return name


def test_the_chart_has_the_version_of_the_package():
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    semantic = re.sub(r"(a|b|rc)(\d+)$", r"-\1.\2", __version__)  # Helm refuses 1.0.0rc1
    assert (chart["version"], chart["appVersion"]) == (semantic, __version__)


def test_templates_render_alike_for_helm_and_for_gitops_controllers():
    unsteady = r"\b(lookup|rand[A-Z]\w*|gen[A-Z]\w*|uuidv4|now|Capabilities|Revision|Is(Install|Upgrade))\b"
    for path in (CHART / "templates").iterdir():
        text = path.read_text()
        assert not re.search(unsteady, " ".join(re.findall(r"{{.*?}}", text, re.DOTALL))), path
        assert "helm.sh/hook" not in text


def test_the_chart_names_only_variables_that_exist():
    text = "".join(path.read_text() for path in CHART.rglob("*.*") if path.suffix != ".json")
    known = {setting.variable for setting in SETTINGS} | {"QUORATE_ADMIN", "QUORATE_SECRETS_DIR"}
    known |= set(re.findall(r"QUORATE_S3_\w+", (DEPLOY.parent / "docs/run/backups.md").read_text()))
    assert set(re.findall(r"QUORATE_\w+", text)) <= known


@needs_helm
def test_one_value_runs_several_storage_nodes_and_routers_on_a_machine():
    found = render(nodesPerHost=4, zones={"az2": {"storageNodes": 2}})
    counts = [found[name]["spec"]["replicas"] for name in (*STORAGE, "Deployment/router")]
    assert counts == [4, 8, 4, 12]
    for name in STORAGE:
        pod = pod_of(found[name])
        (spread,) = pod["topologySpreadConstraints"]
        assert "affinity" not in pod
        assert (spread["maxSkew"], spread["topologyKey"]) == (4, "kubernetes.io/hostname")
        machine = {"fieldRef": {"fieldPath": "spec.nodeName"}}
        assert {"name": "QUORATE_HOST_NAME", "valueFrom": machine} in pod["containers"][0]["env"]


@needs_helm
@pytest.mark.parametrize(
    "values", [{}, {"secrets": OWN_SECRETS, "serviceMonitor": {"enabled": True}}]
)
def test_lint(values):
    done = helm("lint", "--strict", CHART, values=values)
    assert done.returncode == 0, done.stdout + done.stderr


@needs_helm
def test_the_manifests_are_what_the_chart_renders(tmp_path):
    subprocess.run([DEPLOY / "helm" / "render-manifests", tmp_path], check=True)
    rendered, kept = (
        {
            path.name: by_name(path.read_text())
            for path in folder.glob("*.yaml")
            if path.name != "kustomization.yaml"
        }
        for folder in (tmp_path, DEPLOY / "kubernetes")
    )
    assert kept == rendered, "run deploy/helm/render-manifests"


@needs_helm
def test_a_release_stays_in_its_namespace_and_owns_neither_data_nor_keys():
    objects = render(clusterDomain="k8s.example", serviceMonitor={"enabled": True})
    assert {each["metadata"]["namespace"] for each in objects.values()} == {"shop"}
    text = json.dumps(objects)
    assert set(re.findall(r"(\w+)\.svc\.([\w.]+)", text)) == {("shop", "k8s.example")}
    assert set(re.findall(r'"namespace": "(\w+)"', text)) == {"shop"}
    kinds = {each["kind"] for each in objects.values()}
    assert not kinds & {"Namespace", "PersistentVolumeClaim", "Secret"}
    assert "QUORATE_INSECURE" not in objects["ConfigMap/quorate-client"]["data"]


@needs_helm
def test_zones_sizes_and_placement():
    objects = render(
        zones={"az2": {"name": "1", "storageNodes": 4}},
        storage={"size": "1Ti", "storageClass": "ssd", "resources": {"limits": {"memory": "8Gi"}}},
        router={"replicas": 6, "hosts": ["db.example.com"], "service": {"type": "LoadBalancer"}},
        image={"repository": "example.com:5000/q", "tag": "7", "pullSecrets": ["pull"]},
        nodeSelector={"pool": "db"},
        tolerations=[{"key": "db", "operator": "Exists"}],
    )
    sets = [objects[name] for name in STORAGE]
    assert [each["spec"]["replicas"] for each in sets] == [1, 4, 1]
    assert [pod_of(each)["nodeSelector"] for each in sets] == [
        {"pool": "db", "topology.kubernetes.io/zone": zone} for zone in ("zone-a", "1", "zone-c")
    ]
    for each in sets:
        claim = each["spec"]["volumeClaimTemplates"][0]["spec"]
        assert claim["storageClassName"] == "ssd"
        assert claim["resources"] == {"requests": {"storage": "1Ti"}}
        assert pod_of(each)["containers"][0]["resources"]["limits"] == {"memory": "8Gi"}
    assert objects["Deployment/router"]["spec"]["replicas"] == 6
    assert pod_of(objects["Deployment/router"])["nodeSelector"] == {"pool": "db"}
    assert objects["Service/router"]["spec"]["type"] == "LoadBalancer"
    assert variables_of(objects["Deployment/secrets"])["ROUTER_HOSTS"].endswith(",db.example.com")
    for name in (*PROCESSES, "Deployment/secrets", "Deployment/rollout"):
        pod = pod_of(objects[name])
        containers = pod["containers"] + pod.get("initContainers", [])
        assert {each["image"] for each in containers} == {"example.com:5000/q:7"}
        assert pod["imagePullSecrets"] == [{"name": "pull"}]
        assert pod["tolerations"] == [{"key": "db", "operator": "Exists"}]


@needs_helm
def test_settings_arrive_as_they_were_written():
    text = 'a: "$(QUORATE_NAME)"\n{{ b }}'
    objects = render(
        settings={"QUORATE_HISTORY_DAYS": 7, "NOTE": text},
        admin={"settings": {"QUORATE_HISTORY_DAYS": 0, "QUORATE_SPLIT_BYTES": 10_000_000_000}},
        router={"settings": {"QUORATE_AZ": "az2", "QUORATE_AUDIT_ITEMS": False}},
    )
    admin, router = (variables_of(objects[f"Deployment/{role}"]) for role in ("admin", "router"))
    assert (admin["QUORATE_HISTORY_DAYS"], router["QUORATE_HISTORY_DAYS"]) == ("0", "7")
    assert admin["QUORATE_SPLIT_BYTES"] == "10000000000"
    assert (router["QUORATE_AZ"], router["QUORATE_AUDIT_ITEMS"]) == ("az2", "false")
    assert variables_of(objects[STORAGE[0]])["NOTE"] == text.replace("$", "$$")


@needs_helm
def test_service_accounts_are_trusted_as_with_the_component_of_the_manifests():
    component = yaml.safe_load(
        (DEPLOY / "kubernetes/service-accounts/kustomization.yaml").read_text()
    )
    patch = yaml.safe_load(component["patches"][0]["patch"])
    router = render(router={"trustServiceAccounts": True})["Deployment/router"]
    assert pod_of(router)["automountServiceAccountToken"] is True
    assert variables_of(patch).items() <= variables_of(router).items()


@needs_helm
@pytest.mark.parametrize("given", [*([name] for name in OWN_SECRETS), [*OWN_SECRETS]], ids="+".join)
def test_own_secrets_take_the_place_of_generated_ones(given):
    own = {name: OWN_SECRETS[name] for name in given}
    objects = render(secrets=own)
    is_generated = own != OWN_SECRETS
    assert ("Deployment/secrets" in objects) == is_generated
    assert ("ConfigMap/quorate-stage" in objects) != is_generated
    for name, variable, file, secret in (
        ("rootKey", "QUORATE_ROOT_KEY_FILE", "", "root"),
        ("clusterCertificates", "QUORATE_CLUSTER_TLS", "/tls.key", "own-operator"),
    ):
        if is_generated:
            path = variables_of(objects["Deployment/secrets"]).get(variable)
            assert (path and source_of(objects["Deployment/secrets"], path + file)) == (
                secret if name in own else None
            )
    prefix = "own" if "clusterCertificates" in own else "quorate"
    for name in (*PROCESSES, "Deployment/rollout"):
        role = pod_of(objects[name])["containers"][0]["name"]
        stage = "stage" if not is_generated else role.replace("rollout", "storagenode")
        expected = {f"operator/{file}": f"{prefix}-operator" for file in TLS}
        expected["operator/root.key"] = own.get("rootKey", "quorate-operator")
        expected["process/stage"] = f"quorate-{stage}"
        if role in ROLES:
            expected |= {f"process/{file}": f"{prefix}-{role}" for file in TLS}
            expected["process/master.key"] = own.get("masterKey", f"quorate-{role}")
            is_held = "masterKey" not in own and role != "storagenode"
            if is_held:
                expected["process/backup-hold"] = f"quorate-{role}"
            assert is_held or "backup-hold" not in json.dumps(objects[name])
        else:
            assert "master" not in json.dumps(objects[name])
        if role == "router":
            expected["endpoint/tls.key"] = own.get("endpointCertificate", "quorate-endpoint")
        assert {path: source_of(objects[name], f"/secrets/{path}") for path in expected} == expected


@needs_helm
def test_every_process_gets_the_s3_store():
    s3 = {"backupStore": "s3://b/p", "endpoint": "https://s3.example.com", "region": "r"}
    objects = render(s3=s3 | {"credentialsSecret": "key", "caSecret": "ca"})
    with_role = render(s3={"useRole": True, "buckets": "s3"}, serviceAccountName="backups")
    for name in PROCESSES:
        variables = variables_of(objects[name])
        names = ("QUORATE_BACKUP_STORE", "AWS_ENDPOINT_URL_S3", "QUORATE_S3_REGION")
        assert [variables[each] for each in names] == [*s3.values()]
        assert source_of(objects[name], variables["QUORATE_S3_CA_BUNDLE"]) == "ca"
        assert {"secretRef": {"name": "key"}} in pod_of(objects[name])["containers"][0]["envFrom"]
        assert "QUORATE_S3_USE_ROLE" not in variables
        variables = variables_of(with_role[name])
        assert (variables["QUORATE_S3_USE_ROLE"], variables["QUORATE_BUCKETS"]) == ("true", "s3")
        assert pod_of(with_role[name])["serviceAccountName"] == "backups"


@needs_helm
def test_a_release_names_a_backup_store_or_says_that_it_has_none():
    done = subprocess.run(["helm", "template", CHART], capture_output=True, text=True, check=False)
    assert (done.returncode, "s3.backupStore is required" in done.stderr) == (1, True)
    objects = render(s3={"backupStore": "none"})
    assert {variables_of(objects[name])["QUORATE_BACKUP_STORE"] for name in PROCESSES} == {"none"}


@needs_helm
@pytest.mark.parametrize(
    ("host", "is_inside"),
    [
        ("minio:9000", True),
        ("minio.shop", True),
        ("minio.shop.svc:9000/", True),
        ("minio-0.minio.shop.svc.cluster.local:9000", True),
        ("minio.store.svc.cluster.local:9000", False),
        ("s3.shop.example.com", False),
        ("192.0.2.1:9000", False),
    ],
)
def test_the_backup_store_does_not_go_with_the_namespace(host, is_inside):
    s3 = {"backupStore": "s3://b/p", "endpoint": f"http://{host}"}
    done = helm("template", "db", CHART, "--namespace=shop", values={"s3": s3})
    assert (done.returncode, "lies in this namespace" in done.stderr) == (is_inside, is_inside)


@needs_helm
def test_the_service_monitor_labels_targets_as_the_scrape_configuration_does():
    objects = render(
        serviceMonitor={"enabled": True, "labels": {"release": "prometheus"}},
        networkPolicy={"prometheusNamespace": "watch"},
    )
    monitor, service = objects["ServiceMonitor/quorate"], objects["Service/metrics"]
    assert monitor["metadata"]["labels"] == {"release": "prometheus"}
    assert monitor["spec"]["selector"]["matchLabels"] == service["metadata"]["labels"]
    (endpoint,), (port,) = monitor["spec"]["endpoints"], service["spec"]["ports"]
    assert endpoint["port"] == port["name"]
    for name in PROCESSES:
        labels = objects[name]["spec"]["template"]["metadata"]["labels"]
        assert service["spec"]["selector"].items() <= labels.items()
        ports = pod_of(objects[name])["containers"][0]["ports"]
        assert {"name": port["targetPort"], "containerPort": port["port"]} in ports
    (config,) = yaml.safe_load((DEPLOY / "prometheus/kubernetes.yml").read_text())["scrape_configs"]
    assert [
        (rule["action"], rule["sourceLabels"], rule.get("targetLabel"), rule.get("regex"))
        for rule in endpoint["relabelings"]
    ] == [
        (
            rule.get("action", "replace"),
            rule["source_labels"],
            rule.get("target_label"),
            rule.get("regex"),
        )
        # A ServiceMonitor's selector does the work of the first rule, and the operator adds the label `namespace`.
        for rule in config["relabel_configs"][1:]
        if rule.get("target_label") != "namespace"
    ]
    assert '"watch"' in json.dumps(objects["NetworkPolicy/prometheus-to-metrics"])


@needs_helm
def test_the_rollout_knows_its_release_and_more_routers_restart_no_process():
    before, after = render(), render(router={"replicas": 4})
    checksums = set()
    for objects in (before, after):
        (checksum,) = {objects[name]["metadata"]["annotations"][CHECKSUM] for name in PROCESSES}
        arguments = pod_of(objects["Deployment/rollout"])["containers"][0]["args"]
        assert arguments == [f"--checksum={checksum}", f"--image=quorate:{__version__}"]
        checksums.add(checksum)
    assert len(checksums) == 2
    for name in PROCESSES:
        assert before[name]["spec"]["template"] == after[name]["spec"]["template"]


@needs_helm
def test_a_new_router_waits_until_its_image_is_listed(tmp_path):
    (waiting,) = pod_of(render(image={"tag": "1"})["Deployment/router"])["initContainers"]
    *command, path = waiting["command"]
    assert path == "/rollout/router"
    # Each `sleep` lists one more image.
    sleep = "echo slept; if [ -e list ]; then echo quorate:1; else echo quorate:10; fi >next; mv next list"
    (tmp_path / "sleep").write_text(f"#!/bin/sh\n{sleep}")
    (tmp_path / "sleep").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    said = subprocess.check_output([*command, "list"], cwd=tmp_path, env=environment, timeout=60)
    assert said.split() == [b"slept", b"slept"]


@needs_helm
@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"zone": "a"}, "zone"),
        ({"zones": {"az4": {"name": "d", "storageNodes": 1}}}, "az4"),
        ({"zones": {"az3": None}}, "az3"),
        ({"zones": {"az1": {"storageNodes": 0}}}, "storageNodes"),
        ({"zones": {"az1": {"name": "zone-b"}}}, "three different names"),
        ({"storage": {"size": "50GB"}}, "size"),
        ({"storage": {"storageclass": "ssd"}}, "storageclass"),
        ({"storage": {"resources": {"limits": {"memory": "2 GB"}}}}, "memory"),
        ({"storage": {"settings": {"QUORATE_AZ": "az1"}}}, "QUORATE_AZ"),
        ({"settings": {"QUORATE_INSECURE": True}}, "QUORATE_INSECURE"),
        ({"settings": {"QUORATE_MASTER_KEY": "k"}}, "QUORATE_MASTER_KEY"),
        ({"settings": {"--audit": "x"}}, "--audit"),
        ({"accountId": 123456789012}, "accountId"),
        ({"image": {"tag": 1.10}}, "tag"),
        ({"secrets": {"clusterCertificates": {"router": "r"}}}, "storagenode"),
        ({"s3": {"backupStore": "/backups"}}, "backupStore"),
        ({"settings": {"QUORATE_BACKUP_STORE": "/tmp"}}, "QUORATE_BACKUP_STORE"),
        ({"settings": {"AWS_SECRET_ACCESS_KEY": "k"}}, "AWS_SECRET_ACCESS_KEY"),
        ({"s3": {"endpoint": "s3.example.com"}}, "endpoint"),
        ({"networkPolicy": {"clients": []}}, "clients"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_wrong_values_are_refused_by_name(values, named):
    done = helm("template", "db", CHART, values=values)
    assert done.returncode != 0
    assert named in done.stderr


@needs_helm
def test_own_files_reach_admins_and_routers():
    objects = render(secrets={"files": "mine"})
    for name in ("Deployment/admin", "Deployment/router"):
        pod = pod_of(objects[name])
        assert {"name": "files", "secret": {"secretName": "mine"}} in pod["volumes"]
        assert "/files" in [each["mountPath"] for each in pod["containers"][0]["volumeMounts"]]
