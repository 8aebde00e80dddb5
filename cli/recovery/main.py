"""Runs `quorate recover`, with the addresses and the certificate of an admin."""

import asyncio
import logging
import secrets
import sys
import time
from collections.abc import Collection, Sequence

from cli.base.failures import EXIT_WOULD_CHANGE
from cli.recovery.plan import Plan, plan_recovery
from cli.recovery.procedure import carry_out
from cli.recovery.quarantine import OtherClusters, check_waived, with_evidence
from cli.recovery.survey import CannotRecover, Disks
from cli.recovery.wording import describe, describe_quarantines, why_refused
from runtime.process.all_settings import parser_of
from runtime.process.platform import Platform
from runtime.process.tls_setup import with_tls
from runtime.settings.setting import ADMIN


def recover(
    admin_flags: Sequence[str],
    names: Collection[str],
    *,
    is_confirmed: bool,
    finds_others: bool = True,
    has_stretch: bool = False,
    without_regions: Collection[str] = (),
    discards_damaged: bool = False,
    discards_unknown: bool = False,
) -> int:
    """Show the plan, and carry it out if it `is_confirmed`; return the exit code.

    Args:
        admin_flags: An admin's flags, unless they are variables.
        names: The nodes or disks that may be given up.
        is_confirmed: Whether anything may be changed.
        finds_others: Whether nodes are asked that `--catalog` does not name.
        has_stretch: Whether the cluster has a stretch cluster, even if the flags name none.
        without_regions: The regions that recovered tables do not wait for.
        discards_damaged: Whether a table's partition whose only copy is damaged begins again empty.
        discards_unknown: Whether the last copy of a table that the catalog does not know may be deleted.
    """
    flags = parser_of(ADMIN, "Recover from the loss of a majority.").parse_args(admin_flags)
    logging.disable(logging.WARNING)  # each silent address would say so many times

    async def run() -> Plan:
        platform = Platform(
            now=time.monotonic,  # noqa: TID251
            wall_clock=time.time,  # noqa: TID251
            random_bytes=secrets.token_bytes,
        )
        platform = with_tls(platform, flags, ADMIN)
        disks = Disks(platform, flags.catalog, finds_others=finds_others)
        others = OtherClusters(has_stretch or bool(flags.stretch_catalog), without_regions)
        return await _recover(
            platform, disks, names, is_confirmed, others, discards_damaged, discards_unknown
        )

    try:
        plan = asyncio.run(run())
    except (CannotRecover, OSError) as error:
        print(f"quorate: {error}", file=sys.stderr)
        return 1
    finally:
        logging.disable(logging.NOTSET)
    if plan.damaged:
        return 1
    return EXIT_WOULD_CHANGE if not is_confirmed and (plan.has_work or without_regions) else 0


def _node_of(disk: str) -> str:
    return disk.rpartition(".")[0] or disk


async def _recover(
    platform: Platform,
    disks: Disks,
    names: Collection[str],
    is_confirmed: bool,
    others: OtherClusters,
    discards_damaged: bool,
    discards_unknown: bool,
) -> Plan:
    survey = await disks.survey()
    plan = plan_recovery(survey, may_discard=survey.replicas if discards_damaged else ())
    others = with_evidence(survey, others)
    check_waived(survey.catalog, others)
    print(
        *describe(survey, plan),
        *describe_quarantines(survey.catalog, plan, others),
        sep="\n",
        flush=True,
    )
    new = sorted(plan.given_up - survey.given_up)
    unnamed = [each for each in new if not {each, _node_of(each)} & set(names)]
    lost = "".join(f" --lost {name}" for name in dict.fromkeys(map(_node_of, new)))
    if is_confirmed and unnamed:
        raise CannotRecover(
            f"{', '.join(unnamed)} would be given up for good; nothing was changed. If a disk can come back,"
            f" start its node instead. If all are lost, give{lost}"
        )
    if is_confirmed and not discards_unknown and (refusal := why_refused(survey, plan)):
        raise CannotRecover(refusal)
    if not is_confirmed:
        if plan.has_work:
            print("\nNothing was changed. If one of these disks can come back, start it instead.")
            print(f"Otherwise run the command again with --yes{lost}")
            if plan.last_copies:
                print("That is refused without --discard-unknown: see LAST COPY above.")
        elif others.waived:
            print("\nNothing was changed. Run the command again with --yes.")
        return plan
    try:
        done = await carry_out(platform, disks, survey, plan, others)
    except CannotRecover as error:
        raise CannotRecover(
            f"{error}. The recovery is not finished: run the command again"
        ) from None
    has_more = not done.partial.keys() <= plan.partial.keys()
    if has_more or (done.holes, len(done.forgotten)) != (plan.holes, len(plan.forgotten)):
        print("\nThe rest of the logs has changed the plan:", *describe(survey, done), sep="\n")
    if plan.has_work:
        print("\nRecovered. Each of these partitions has one copy until there are nodes for more.")
        print(
            "Start storage nodes with empty disks; `quorate wait` returns when all copies are there."
        )
    return done
