"""Runs `quorate doctor`: gathers the facts of a cluster or of this machine, and prints what the checks say."""

import argparse
import asyncio
import json
import os
from dataclasses import fields
from typing import Any, Final

import msgspec

from admin.control.diagnosis.examination import Examination, examine_processes
from cli.diagnosing.doctor.checklist import Diagnosis, judge_cluster, judge_machine
from cli.diagnosing.doctor.machine import examine_machine
from cli.diagnosing.doctor.showing import as_json, as_text
from cli.diagnosing.doctor.verdicts import Thresholds
from cli.diagnosing.reaching import machine_platform, reach
from cli.up.cluster_file import ClusterFileError
from proto import admin_pb2
from runtime import system
from runtime.process.stores import open_store

WAITS_MAX: Final = 10
"""How many timeouts the admin may need in a row: for links, contacts, clocks, probes, the store and the catalog."""
STATUS_S: Final = 60.0
"""The time that it gets beyond those, for the status of a large cluster."""


def run_doctor(flags: argparse.Namespace) -> int:
    """Print the diagnosis, and return the exit code."""
    diagnosis = examine(flags)
    if flags.json:
        print(json.dumps(as_json(diagnosis), indent=2))
    else:
        print(as_text(diagnosis), end="")
    return diagnosis.exit_code


def examine(flags: argparse.Namespace) -> Diagnosis:
    """Gather and judge the facts. Raises as `reaching.reach`."""
    limits = Thresholds(**{each.name: getattr(flags, each.name) for each in fields(Thresholds)})
    if flags.machine is not None:
        return _examine_machine(flags, limits)

    def through_admin(stub: Any) -> Examination:
        request = admin_pb2.DiagnoseRequest(timeout_s=flags.timeout)
        answer = stub.Diagnose(request, timeout=WAITS_MAX * flags.timeout + STATUS_S)
        return msgspec.json.decode(answer.examination, type=Examination)

    examination, note = reach(flags, through_admin, examine_processes, flags.timeout)
    return judge_cluster(examination, limits, flags.skip, note)


def _examine_machine(flags: argparse.Namespace, limits: Thresholds) -> Diagnosis:
    if not os.path.isdir(flags.machine):
        # Its parent is not taken instead: a volume that is not mounted yet would pass with another disk.
        raise ClusterFileError(f"{flags.machine} is not a directory: create or mount it first")
    store = open_store(flags.backup_store, os.environ)
    examination = asyncio.run(
        examine_machine(machine_platform(), flags.machine, store, flags.timeout)
    )
    is_synchronised = system.is_clock_synchronised()
    return judge_machine(examination, is_synchronised, str(flags.machine), limits, flags.skip)
