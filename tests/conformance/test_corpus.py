"""Every file of the corpus over every transport: one test each, which lists all that differs.

pytest tests/conformance                                       on a local cluster of its own
pytest tests/conformance --endpoint http://localhost:8000      on another endpoint (docs/testing/conformance.md)
"""

import itertools
from pathlib import Path

import pytest

from tests.conformance.pipelines import OVER_GRPC
from tests.conformance.runner import Result, Surroundings, can_be_said, placeholders_of, run_case
from tests.conformance.transcripts import read_transcript
from tests.conformance.transports import Transport

CORPUS = sorted(  # (the others have clusters and tests of their own)
    (
        path
        for path in Path(__file__).parent.rglob("*.txt")
        if path.parent.name
        not in ("access", "throttling", "global_tables", "strong_tables", "index_backlog")
    ),
    key=lambda path: path.parts[-2:],
)

_keys = itertools.count()


def pairs(*transport_names: str) -> list:
    """Pair each transcript with each of these transports over which one of its cases can be said."""
    return [
        pytest.param(path, name, id=f"{path.parent.name}/{path.stem}-{name}")
        for path in CORPUS
        for cases in [read_transcript(path).cases]
        for name in transport_names
        if name == "http"
        or any(
            can_be_said(
                case, OVER_GRPC[name], placeholders_of(case, Surroundings("t-"), "k0000000")
            )
            for case in cases
        )
    ]


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Read the corpus only if this file's tests are collected, and not for others that import it."""
    names = {
        test_transcript: ("http", "grpc", "client"),
        test_transcript_in_a_bare_pipeline: ("pipeline", "json-pipeline"),
    }
    if metafunc.function in names:
        metafunc.parametrize(("path", "transport_name"), pairs(*names[metafunc.function]))


def test_the_corpus_is_where_it_should_be() -> None:
    assert len(CORPUS) > 30


@pytest.mark.parametrize("transport_name", OVER_GRPC)
def test_most_transcripts_can_be_said_over_every_transport(transport_name: str) -> None:
    assert len(pairs(transport_name)) > 0.75 * len(CORPUS)


def test_transcript(
    path: Path,
    transport_name: str,
    transports: dict[str, Transport],
    surroundings: Surroundings,
) -> None:
    if transport_name not in transports:
        pytest.skip(f"no {transport_name} endpoint")
    results = run_transcript(path, transports["http"], transports[transport_name], surroundings)
    failures = [text for result in results if (text := verdict(result))]
    ran = sum(not result.skipped for result in results)
    print(f"{path.parent.name}/{path.stem}: {ran} of {len(results)} cases over {transport_name}")
    assert ran
    assert not failures, f"{len(failures)} of {ran} cases differ\n\n" + "\n\n".join(failures)


def test_transcript_in_a_bare_pipeline(path, transport_name, transports, surroundings) -> None:
    test_transcript(path, transport_name, transports, surroundings)


def run_transcript(
    path: Path, http: Transport, transport: Transport, surroundings: Surroundings
) -> list[Result]:
    """Run a transcript's setup over HTTP, and its cases over the given transport."""
    transcript = read_transcript(path)
    if transcript.setup is not None:
        done = run_case(transcript.setup, http, surroundings, "setup")
        assert not done.difference, f"setup of {path}: {done.difference}"
    return [
        run_case(case, transport, surroundings, f"k{next(_keys):07}") for case in transcript.cases
    ]


def verdict(result: Result) -> str:
    """Why a result fails the test; empty if it does not."""
    case = result.case
    title = f"-- {case.name}  ({case.source})"
    if result.skipped:
        return ""
    if case.still_open:
        return "" if result.difference else f"{title}\n   passes now: remove its [open: ...]"
    if not result.difference:
        return ""
    if case.unsure:
        print(f"unsure, not failed: {title}\n{result.difference}")
        return ""
    return f"{title}\n{result.difference}"
