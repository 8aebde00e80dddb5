"""What `quorate up` makes of its flags for the stretch cluster, and for the regions beside it."""

import pytest

from cli.main import main
from cli.up import stretch
from cli.up.held_nodes import held_nodes
from cli.up.local_cluster import UpOptions, plan_cluster
from runtime.process.all_settings import parser_of

REGIONS = ("a-1", "b-1", "c-1")
GIVEN = {"--cluster-tls": "/certs", "--stretch-round-trip-ms": "70", "--preferred-zone": "b-1"}


@pytest.fixture
def folder(tmp_path):
    stretch.store_regions(tmp_path / "stretch", REGIONS)
    with stretch.reserve_links(tmp_path / "stretch"):
        return tmp_path


def parsed(options):
    """The flags of each process, by its name."""
    plan = plan_cluster(options, lambda *_, **__: 7000, {}, "/", ["quorate"])
    return {p.name: parser_of(p.role, "").parse_args(p.argv[2:]) for p in plan.processes}


def test_each_side_gets_its_half_of_the_same_flags(folder):
    options = UpOptions(folder / "a-1", region="a-1", storage_nodes=1, passed_on=GIVEN)
    region = parsed(stretch.with_cluster_beside(options))
    for flags in (region["admin-0"], region["router-0"]):
        assert (len(flags.stretch_catalog), flags.stretch_round_trip_ms) == (3, 70)
        assert (flags.stretch_tls, flags.round_trip_ms) == (flags.cluster_tls, 0)
    assert not region["admin-0"].preferred_zone
    found = parsed(stretch.as_stretch_cluster(options, REGIONS))
    assert [*found] == [*(f"storage-{r}-0" for r in REGIONS), *(f"admin-{r}" for r in REGIONS)]
    assert {flags.round_trip_ms for flags in found.values()} == {70}
    admin = found["admin-c-1"]
    assert (admin.region, admin.stretch_regions, admin.preferred_zone) == (
        "stretch",
        REGIONS,
        "b-1",
    )


@pytest.mark.parametrize(("name", "region"), [("copy-of-a-1", "a-1"), ("d-1", "d-1")])
def test_other_clusters_beside_it_are_not_connected(folder, name, region):
    options = UpOptions(folder / name, region=region)
    assert stretch.with_cluster_beside(options) == options


def test_it_keeps_its_regions_and_their_nodes(folder):
    assert stretch.choose_regions(folder / "stretch", ["c-1", "d-1"]) == REGIONS
    assert stretch.choose_regions(folder / "new", ["c-1", "d-1"]) == ()
    (folder / "stretch/storage-b-1-1/log").mkdir(parents=True)
    assert held_nodes(folder / "stretch") == [("storage-b-1-1", "b-1")]


@pytest.mark.parametrize(
    ("file", "text", "flags", "said"),
    [
        (
            "stretch-regions.json",
            '["a-1", "a-1", "../b"]',
            "--regions=a-1,b-1,c-1",
            "stretch-regions.json is damaged",
        ),
        (
            "ports.json",
            "{}",
            "--data-dir={}/a-1 --region=a-1",
            "ports of the stretch cluster are not",
        ),
        ("notes", "", "--regions=a-1,b-1,stretch", "--no-stretch"),
        ("notes", "", "--data-dir={}/stretch --regions=a-1,b-1", "needs the folder above it"),
    ],
)
def test_what_cannot_start_is_named(folder, capsys, monkeypatch, file, text, flags, said):
    monkeypatch.setattr("cli.launching.up.configure_logging", lambda *_: None)
    (folder / "stretch" / file).write_text(text)
    ports = "--http-port=0", "--grpc-port=0"
    assert main(["up", f"--data-dir={folder}", *ports, *flags.format(folder).split()]) == 1
    assert said in capsys.readouterr().err
