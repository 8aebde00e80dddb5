"""When the rules of alerts.yml ring, and what the panels "down" show, by `promtool test rules`."""

import subprocess

import pytest
import yaml

from admin.control.regions import verdicts
from tests.local.traces.queries import DASHBOARDS, RULES, filled, panel_queries

pytestmark = pytest.mark.needs("promtool")

DAY_S = 86_400
MINUTES = 40
GONE = None
"""In place of a value: the series ends after a minute, as that of a pod that has lost its address."""


def process(role, instance, *needed):
    """The series of a process that answers: Prometheus' own, and those that say which roles its cluster has."""
    target = f'job="{role}", instance="{instance}"'
    roles = {role, "storagenode", "admin", *needed}
    return {f"up{{{target}}}": 1} | {
        f'quorate_process_role{{{target}, role="{each}"}}': int(each == role) for each in roles
    }


def gone(*processes):
    """The changes when Prometheus no longer has these targets."""
    return {name: GONE for each in processes for name in each}


def replica(instance, *, leads=0, has_leader=1):
    """The series of a replica of the catalog."""
    labels = f'instance="{instance}", group="0"'
    return {
        f'quorate_storagenode_raft_role{{{labels}, role="leader"}}': leads,
        f"quorate_storagenode_raft_has_leader{{{labels}}}": has_leader,
    }


S1, S2, S3 = (
    process("storagenode", f"s{n}") | replica(f"s{n}", leads=int(n == 3)) for n in (1, 2, 3)
)
ROUTER = process("router", "r")
ACTING_KNOWN = 'quorate_admin_acting_known{job="admin"}'
UNREACHABLE = [f'quorate_admin_node_unreachable{{node="s{n}", zone="az{n}"}}' for n in (1, 2, 3)]
ADMIN = process("admin", "a", "router") | {ACTING_KNOWN: 1} | dict.fromkeys(UNREACHABLE, 0)
HEALTHY = S1 | S2 | S3 | ROUTER | ADMIN


def of_cluster(cluster, name):
    """The series as Prometheus has it from a namespace. Its own `up` has no cluster."""
    metric, _, labels = name.removesuffix("}").partition("{")
    added = f'namespace="{cluster}"' + ("" if metric == "up" else f', cluster_id="{cluster}"')
    return f"{metric}{{{added}, {labels}}}"


def check(folder, changes, expected, at="12m", minutes=MINUTES, base=HEALTHY, neighbour=HEALTHY):
    """Run promtool on a cluster's series with these changes. `expected` has samples by expression.

    A healthy neighbour with the same names is at the same Prometheus. It must neither hide an alert nor get one.
    """
    inputs = [
        {
            "series": of_cluster(cluster, name),
            "values": f"{base[name]}+0x1 stale" if value is GONE else f"{value}+0x{minutes}",
        }
        for cluster, series in (("ours", base | changes), ("neighbour", neighbour))
        for name, value in series.items()
    ]
    expressions = [
        {
            "expr": expression,
            "eval_time": at,
            "exp_samples": [{"labels": key, "value": value} for key, value in samples.items()],
        }
        for expression, samples in expected.items()
    ]
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": expressions}
    file = folder / "test.yml"
    file.write_text(yaml.safe_dump({"rule_files": [str(RULES)], "tests": [test]}))
    done = subprocess.run(
        ["promtool", "test", "rules", file], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


def ringing(*names):
    """The expectation that these alerts fire for our cluster, and no others."""
    cluster = dict.fromkeys(names, ', cluster_id="ours"') | {"ProcessDown": ""}
    samples = {f'{{alertname="Quorate{name}"{cluster[name]}}}': 1 for name in names}
    return {'group by (alertname, cluster_id) (ALERTS{alertstate="firing"})': samples}


def panel(dashboard, value, number=0, cluster="ours"):
    expression = panel_queries(DASHBOARDS[dashboard])[number].expression
    return {filled(expression, {"cluster": cluster}): {"{}": value}}


S1_SILENT = gone(S1) | {'up{job="storagenode", instance="s1"}': 0}


@pytest.mark.parametrize(
    ("changes", "alerts", "processes_down", "nodes_down"),
    [
        ({}, [], 0, 0),
        (S1_SILENT, ["ProcessDown"], 1, 1),
        (S1_SILENT | {UNREACHABLE[0]: 1}, ["ProcessDown", "NodeUnreachable"], 1, 1),
        (gone(S1) | {UNREACHABLE[0]: 1}, ["NodeUnreachable"], 1, 1),
        (gone(ROUTER), ["JobAbsent"], 1, 0),
        (gone(ADMIN), ["JobAbsent"], 1, 0),
        ({ACTING_KNOWN: 0}, ["NoActingAdmin"], 0, 0),
        (gone(S1, S2, S3) | {ACTING_KNOWN: 0}, ["JobAbsent", "NoActingAdmin"], 1, 1),
    ],
    ids=["healthy", "not scraped", "node down", "node pending", "no router", "no admin", "no lease", "no node"],
)  # fmt: skip
def test_a_process_that_is_away_rings_even_if_prometheus_has_no_target_for_it(
    tmp_path, changes, alerts, processes_down, nodes_down
):
    panels = panel("cluster", processes_down) | panel("storage-nodes", nodes_down)
    check(tmp_path, changes, ringing(*alerts) | panels | panel("cluster", 0, cluster="neighbour"))


def test_a_role_that_was_never_scraped_rings(tmp_path):
    check(tmp_path, {}, ringing("JobAbsent"), base=S1 | S2 | S3 | ADMIN)


@pytest.mark.parametrize(("at", "alerts"), [("60m", ["JobAbsent"]), ("62m", [])])
def test_a_cluster_that_vanishes_beside_another_rings_for_an_hour(tmp_path, at, alerts):
    check(tmp_path, gone(HEALTHY), ringing(*alerts), at, 70)


def test_a_prometheus_that_finds_nothing_rings(tmp_path):
    firing = {
        'group by (alertname) (ALERTS{alertstate="firing"})': {'{alertname="QuorateJobAbsent"}': 1}
    }
    check(tmp_path, {}, firing, base={'up{job="other"}': 1}, neighbour={})


SHARE = S1 | process("admin", "a") | {ACTING_KNOWN: 1}
"""Of a stretch cluster, whose leaders and acting admin are in other regions."""


@pytest.mark.parametrize("neighbour", [{}, HEALTHY], ids=["alone", "beside its region"])
@pytest.mark.parametrize("base", [SHARE | S2 | S3, SHARE], ids=["stretch cluster", "share"])
def test_a_stretch_cluster_or_its_share_rings_only_without_a_leader(tmp_path, base, neighbour):
    scraped = {"base": base, "neighbour": neighbour}
    check(tmp_path, {}, ringing() | panel("cluster", 0) | panel("cluster", 0, 1), **scraped)
    lost = replica("s1", has_leader=0) | {name: 0 for name in replica("s3") if name in base}
    check(tmp_path, lost, ringing("PartitionWithoutLeader") | panel("cluster", 1, 1), **scraped)


def test_a_replica_that_is_cut_off_from_a_leader_that_prometheus_sees_does_not_page(tmp_path):
    check(tmp_path, replica("s1", has_leader=0), ringing())


@pytest.mark.parametrize(
    ("series", "value", "alerts"),
    [
        ("quorate_clock_offset_seconds", 5, []),
        ("quorate_clock_offset_seconds", 6, ["ClockWrong"]),
        ("quorate_clock_offset_seconds", -6, ["ClockWrong"]),
        ("quorate_storagenode_entries_behind", 10_000, []),
        ("quorate_storagenode_entries_behind", 10_001, ["ReplicaBehind"]),
        ("quorate_clock_agreed", 0, ["NoAgreedTime"]),
        ("quorate_storagenode_stamps_ahead_seconds", 65, []),
        ("quorate_storagenode_stamps_ahead_seconds", 66, ["StampsAhead"]),
    ],
)
def test_wrong_clocks_and_lagging_replicas_ring(tmp_path, series, value, alerts):
    check(tmp_path, {series: value}, ringing(*alerts))


@pytest.mark.parametrize(
    ("lifetime_days", "days_left", "alerts"),
    [
        (365, 30, []),
        (365, 20, ["CertificateExpiresSoon"]),
        (365, 6, ["CertificateExpiresSoon", "CertificateExpires"]),
        (45, 15, []),
        (45, 6, ["CertificateExpiresSoon"]),
        (6, 2, []),
        (6, 1, ["CertificateExpiresSoon"]),
        (6, 0.25, ["CertificateExpiresSoon", "CertificateExpires"]),
        (None, 6, ["CertificateExpiresSoon", "CertificateExpires"]),  # an older release
    ],
)
def test_a_certificate_rings_when_its_renewal_is_overdue(
    tmp_path, lifetime_days, days_left, alerts
):
    values = {"days_left": days_left, "remaining_seconds": days_left * DAY_S}
    if lifetime_days:
        values["lifetime_seconds"] = lifetime_days * DAY_S
    labels = '{job="router", instance="r", use="endpoint", certificate="own"}'
    changes = {f"quorate_tls_certificate_{name}{labels}": value for name, value in values.items()}
    check(tmp_path, changes, ringing(*alerts))


@pytest.mark.parametrize(
    ("metric", "alert"),
    [("stalled", "DiskHangs"), ("stuck_followers", "FollowerStuck"), ("passed_over", "NodePassedOver")],
)  # fmt: skip
def test_a_node_that_makes_too_little_progress_rings(tmp_path, metric, alert):
    series = f'quorate_storagenode_{metric}{{instance="s1"}}'
    check(tmp_path, {series: 0}, ringing())
    check(tmp_path, {series: 1}, ringing(alert))


@pytest.mark.parametrize(
    ("metric", "limit", "alert"),
    [
        ("proof_age_seconds", 2 * DAY_S, "ProofTooOld"),
        ("disagreement_seconds", 300, "RegionsDisagree"),
        ("deletion_ratio", 0.75, "DeletionsNearBound"),
    ],
)
def test_a_replica_of_a_global_table_rings_beyond_a_limit(tmp_path, metric, limit, alert):
    series = f'quorate_admin_replica_{metric}{{table="t", region="r"}}'
    check(tmp_path, {series: limit}, ringing())
    check(tmp_path, {series: limit + 0.01}, ringing(alert))


@pytest.mark.parametrize(
    ("state", "minutes", "alerts"),
    [
        *((state, 3, ["ReplicaOutOfService"]) for state in verdicts.OUT_OF_SERVICE),
        (verdicts.UNPROVEN, 359, []),
        (verdicts.UNPROVEN, 361, ["ReplicaUnproven"]),
        (verdicts.FILLING, 361, ["ReplicaUnproven"]),
        (verdicts.UP_TO_DATE, 361, []),
    ],
)
def test_a_replica_of_a_global_table_rings_by_its_state(tmp_path, state, minutes, alerts):
    series = f'quorate_admin_replica_state{{table="t", region="r", state="{state}"}}'
    check(tmp_path, {series: 1}, ringing(*alerts), f"{minutes}m", minutes)


@pytest.mark.parametrize(("failures", "alerts"), [(0, []), (1, ["BackupNotRestorable"])])
def test_a_failed_verification_of_a_backup_rings(tmp_path, failures, alerts):
    changes = {'quorate_backup_verification_failures{job="admin"}': failures}
    check(tmp_path, changes, ringing(*alerts))


@pytest.mark.parametrize(("at", "alerts"), [("29m", []), ("30m", ["BackupScheduleFailing"])])
def test_a_schedule_of_backups_that_keeps_failing_rings(tmp_path, at, alerts):
    check(tmp_path, {"quorate_admin_backup_schedule_failing": 1}, ringing(*alerts), at)


@pytest.mark.parametrize(("at", "alerts"), [("29m", []), ("30m", ["DeletionsPaused"])])
def test_a_pause_of_deletions_that_does_not_end_rings(tmp_path, at, alerts):
    check(tmp_path, {"quorate_deletions_paused": 1}, ringing(*alerts), at)


@pytest.mark.parametrize(("share", "alerts"), [(0.79, []), (0.8, ["LimitNear"])])
@pytest.mark.parametrize(
    "series",
    [
        'quorate_admin_limit_used_ratio{limit="backups"}',
        'quorate_storagenode_item_collection_used_ratio{group="7"}',
    ],
)
def test_a_limit_rings_before_it_is_reached(tmp_path, series, share, alerts):
    check(tmp_path, {series: share}, ringing(*alerts))


@pytest.mark.parametrize(("days_left", "alerts"), [(8, []), (6, ["DiskFillingUp"])])
def test_a_disk_rings_a_week_before_it_is_full(tmp_path, days_left, alerts):
    falling = " ".join(str(days_left * 1440 - minute) for minute in range(MINUTES))
    check(tmp_path, {"quorate_storagenode_disk_free_bytes": falling}, ringing(*alerts), "35m")


@pytest.mark.parametrize(("metric", "value"), [("failing", 1), ("lag_seconds", 601)])
def test_a_trigger_that_is_held_up(tmp_path, metric, value):
    check(
        tmp_path,
        {f'quorate_trigger_{metric}{{table="t", target="f"}}': value},
        ringing("TriggerHeldUp"),
    )


@pytest.mark.parametrize(("lag_s", "alerts"), [(43_200, ()), (43_201, ("TriggerNearsRetention",))])
def test_a_disabled_mapping_is_not_held_up_but_nears_the_retention(tmp_path, lag_s, alerts):
    values = {"lag_seconds": lag_s, "retention_seconds": 86_400, "disabled": 1}
    series = {f'quorate_trigger_{name}{{trigger="t"}}': value for name, value in values.items()}
    check(tmp_path, series, ringing(*alerts))


def test_a_trigger_that_gave_up(tmp_path):
    check(
        tmp_path, {'quorate_trigger_given_up_total{trigger="t"}': "0 0 3"}, ringing("TriggerGaveUp")
    )


def rising(per_minute, minutes=MINUTES):
    """The values of a counter that rises for some minutes, and then stands still."""
    return " ".join(str(per_minute * minute) for minute in range(minutes + 1))


@pytest.mark.parametrize(
    ("refused", "throttled", "enforced", "alerts"),
    [
        (rising(59), rising(59), 1, []),
        (rising(61), 0, 1, ["Overloaded"]),
        (0, rising(61), 1, ["TableThrottled"]),
        (rising(3000), rising(3000), 1, ["Overloaded", "TableThrottled"]),
        (rising(3000), rising(3000), 0, ["Overloaded"]),
        ("0+0x9 " + rising(3000, 2), "0+0x9 " + rising(3000, 2), 1, []),
    ],
    ids=["little", "overload", "limit", "both", "limit only reported", "a burst"],
)
def test_overload_and_a_limit_of_a_table_ring_apart(tmp_path, refused, throttled, enforced, alerts):
    changes = {
        'quorate_router_requests_total{instance="r", status="400"}': rising(6000),
        'quorate_router_overload_refusals_total{instance="r", operation="Query"}': refused,
        'quorate_router_throttled_requests_total{instance="r", table="t", kind="read"}': throttled,
        'quorate_router_throughput_enforced{instance="r"}': enforced,
    }
    check(tmp_path, changes, ringing(*alerts))


@pytest.mark.parametrize(
    ("delay_s", "at", "alerts"),
    [(0.25, "15m", []), (0.26, "14m", []), (0.26, "15m", ["RequestsQueue"])],
)
def test_a_lasting_queue_rings_without_any_refusal(tmp_path, delay_s, at, alerts):
    changes = {'quorate_router_admission_queue_delay_seconds{instance="r"}': delay_s}
    check(tmp_path, changes, ringing(*alerts), at)
