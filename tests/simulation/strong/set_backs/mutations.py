"""Ways to take a catalog that has gone back for a client's wish, which the runs must find."""

from admin.control.backups.strong_tables import periods
from admin.control.strong_tables import copies
from admin.control.strong_tables import streams as reconciler
from catalog.strong_tables import adoption, recordings, streams, versions
from router.routing import locations
from tests.simulation.patching import no, nothing, rewritten
from tests.simulation.planted import Harm
from tests.simulation.strong.set_backs import scenes


def _own_wins(own, _known, **_):
    return own


MUTATIONS = {
    "a region without its replica row ends its stream": rewritten(
        streams, "_next_member", " and not shall_have_row(stretch, member.region)", ""
    ),
    "a region's older stream is recorded again": [
        (adoption, "_adopt_streams", nothing),
        (reconciler, "has_hole", no),
        (streams, *rewritten(recordings, "with_newer_requests", " < ", " is ")[1:]),
        (streams, "with_versions", lambda member, _rows: member),
        (
            reconciler,
            *rewritten(
                streams, "next_recording", "not in rows)", "not in rows or rows[label].disabled_ms)"
            )[1:],
        ),
        rewritten(
            reconciler.ReplicaStreamReconciler,
            "_change_recording",
            "update(row) if",
            "update(replace(row, version=rows[row.label].version + 1)) if",
        ),
    ],
    "a region's older destinations count": (adoption, "_adopt_destinations", nothing),
    "a region's older recovery period counts": (periods, "newer", _own_wins),
    "a region's older deletion protection counts": (versions, "newer", _own_wins),
    "a copy of the stretch cluster serves at once": [
        (each, "is_new_copy", no) for each in (copies, locations, reconciler)
    ],
}


def _older(setting):
    return Harm(f"wish-lost: has the {setting}", script=scenes.region_with_older_settings)


HARMS = {
    "a region without its replica row ends its stream": Harm(
        "wish-lost: has the stream", script=scenes.region_from_before_the_conversion
    ),
    "a region's older stream is recorded again": _older("stream"),
    "a region's older destinations count": _older("destinations"),
    "a region's older recovery period counts": _older("recovery"),
    "a region's older deletion protection counts": _older("protection"),
    "a copy of the stretch cluster serves at once": Harm(
        "wish-lost: has the stream", script=scenes.stretch_cluster_from_before_a_stream
    ),
}
