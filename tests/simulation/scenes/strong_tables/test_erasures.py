"""A strong table is erased from while a region is away. Only Scans say what is left."""

import pytest

from admin.control.access.gate import Gate
from proto.admin_pb2 import DescribeErasuresRequest, EraseRequest
from tests.simulation.clusters.clients import definition
from tests.simulation.scenes.strong_tables.conversions import NEAR, TABLE, key_of
from tests.simulation.strong.installation import REGIONS, A, B, C, Layout, three_regions
from tests.support.erasing import erase_fields


def names_in(regions, region):
    items = regions.must(region, "Scan", TableName=TABLE)["Items"]
    return sorted(item["pk"]["S"] for item in items)


@pytest.mark.parametrize(("away", "witness"), [(A, ""), (C, C)])
def test_an_erasure_is_not_done_until_a_region_has_returned(monkeypatch, away, witness):
    monkeypatch.setattr(Gate, "require", lambda *_: None)  # a scene calls admins without gRPC
    with three_regions(layout=Layout(NEAR)) as regions:
        regions.create(A, definition(TABLE, 2, has_indexes=False))
        for name in ("gone", "kept"):
            regions.must(A, "PutItem", TableName=TABLE, Item=key_of(name))
        regions.make_strong(TABLE, A, witness)
        if witness:
            regions.kill(away)
        else:
            regions.network.cut_off(away)
        regions.run(15.0)
        admin = regions.clusters[B].admins[0]

        def state():
            request = DescribeErasuresRequest(table_name=TABLE)
            answer = regions.in_admin(admin, admin.product.api.DescribeErasures(request, None))
            return answer.erasures[0]

        request = EraseRequest(**erase_fields(TABLE, keys=["gone"]))
        assert regions.in_admin(admin, admin.product.api.Erase(request, None)).count.items == 1
        regions.wait(
            lambda: "" if "does not answer" in state().waits_for else str(state()), "silent"
        )
        assert (state().is_swept, state().is_settled, names_in(regions, B)) == (
            True,
            False,
            ["kept"],
        )
        if witness:
            regions.restart(away)
        else:
            assert f"{away} has not confirmed" in state().waits_for
            assert names_in(regions, away) == ["gone", "kept"]
            regions.network.mend()
        regions.wait(lambda: "" if state().is_settled else state().waits_for, "not-erased")
        for region in sorted(set(REGIONS) - {witness}):
            assert names_in(regions, region) == ["kept"]
