"""The item corpus through AWS's unchanged DAX clients, with the item cache on.

Errors are compared by code: the clients word them anew. Cases of invalid requests are left out, since the clients
refuse or rewrite those before a server sees them. `client_faults.toml` has the cases that a client gets wrong.
"""

import itertools
import tomllib
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from router.transports.dax.connection import HANDLERS
from tests.conformance import runner
from tests.conformance.runner import Surroundings, run_case
from tests.conformance.tables import create_shared_tables
from tests.conformance.transcripts import read_transcript
from tests.conformance.transports import HttpTransport
from tests.support.dax import JavaScriptClient, PythonClient, create_cluster
from tests.support.enforcing import running_with_root_key
from tests.support.ports import free_ports

ITEMS = Path(runner.__file__).with_name("corpus") / "items"
FAULTS = tomllib.loads(Path(__file__).with_name("client_faults.toml").read_text("utf-8"))
INVALID = "ValidationException", "SerializationException"


class ThroughDax:
    name, shows_empty_lists = "dax", True

    def __init__(self, client, http, control):
        self._client, self._http, self._control = client, http, control

    def can_send(self, operation, body):
        # Outside transactions, DAX's protocol has no option for the item of a failed condition.
        return "Execute" not in operation and (
            "Transact" in operation or "OnConditionCheckFailure" not in body
        )

    def send(self, operation, body):
        # A hit would consume no capacity, so the cache is emptied first.
        if "GetItem" in operation and "ReturnConsumedCapacity" in body:
            self._control.reboot_node(ClusterName="cache", NodeId="cache-a")
        return (self._client if operation in HANDLERS else self._http).send(operation, body)


def by_code(step):
    if not step.expected.code:
        return step
    return replace(
        step, expected=replace(step.expected, kind="error_pattern", text=".*", members="")
    )


@pytest.mark.parametrize(
    "kind", [PythonClient, pytest.param(JavaScriptClient, marks=pytest.mark.needs("node-with-dax"))]
)
def test_the_item_corpus(kind, monkeypatch):
    monkeypatch.setattr(runner, "EVENTUAL_TIMEOUT_S", 0)
    around, keys, passed, differing = Surroundings("dax-"), itertools.count(), 0, {}
    with (
        running_with_root_key(f"--dax-ports={free_ports(1)[0]}", mode="open") as server,
        closing(HttpTransport(server.http)) as http,
        closing(server.client("dax")) as control,
        closing(kind(create_cluster(control, parameters={"query-ttl-millis": 0}))) as client,
    ):
        create_shared_tables(http, around.prefix)
        for path in sorted(
            each for each in ITEMS.rglob("*.txt") if "execute" not in each.parent.name
        ):
            transcript = read_transcript(path)
            assert (
                transcript.setup is None
                or not run_case(transcript.setup, http, around, "setup").difference
            )
            for case in transcript.cases:
                if (
                    case.unsure
                    or case.still_open
                    or any(step.expected.code in INVALID for step in case.steps)
                ):
                    continue
                steps = tuple(by_code(step) for step in case.steps)
                result = run_case(
                    replace(case, steps=steps),
                    ThroughDax(client, http, control),
                    around,
                    f"k{next(keys):07}",
                )
                passed += not (result.skipped or result.difference)
                if result.difference:
                    differing[f"{path.parent.name}: {case.name}"] = result.difference
    print(f"{passed} cases pass, {len(differing)} differ")
    known = [
        name for who in ("Both", kind.__name__) for names in FAULTS[who].values() for name in names
    ]
    assert not {name: text for name, text in differing.items() if not name.startswith(tuple(known))}
    assert not [each for each in known if not any(name.startswith(each) for name in differing)]
    assert passed > 900
