"""`quorate scrub`: asks an admin to compare replicas or indexes, and shows each result."""

from typing import TextIO

import grpc

from admin.control.scrubs import indexes as index_scrub
from admin.control.scrubs import replicas as replica_scrub
from cli.base.failures import EXIT_INCOMPLETE
from cli.connecting.connection import AdminTarget, admin_stub
from datamodel.plurals import counted
from proto import admin_pb2
from runtime.process.channels import LONG_CALLS


def show_scrub(admin: AdminTarget, table_name: str, out: TextIO, err: TextIO) -> int:
    """Scrub replicas and print the findings; return the exit code: 0 when all replicas are the same, else 1."""
    partitions = bad = 0
    try:
        with admin_stub(admin, LONG_CALLS) as stub:
            for result in stub.Scrub(admin_pb2.ScrubRequest(table_name=table_name)):
                partitions += 1
                is_good, text = replica_scrub.describe(result)
                bad += not is_good
                print(text, file=out, flush=True)
    except grpc.RpcError as error:
        reason = error.details() if isinstance(error, grpc.Call) else str(error)
        print(f"quorate: the admin process at {admin}: {reason}", file=err)
        return 1
    print(
        f"{counted(partitions, 'partition')} compared, {partitions - bad:,} of them the same on every replica",
        file=out,
    )
    return 1 if bad or not partitions else 0


def show_index_scrub(admin: AdminTarget, table_name: str, out: TextIO, err: TextIO) -> int:
    """Scrub indexes and print the findings; return the exit code: 0 when all were compared, and none differed."""
    indexes = bad = passed_over = 0
    # A strong table's indexes are another cluster's, and count only if they were asked for.
    unproven = (index_scrub.FILLING, *[index_scrub.STRONG] * bool(table_name))
    is_whole = True
    try:
        with admin_stub(admin, LONG_CALLS) as stub:
            for result in stub.ScrubIndexes(admin_pb2.ScrubIndexesRequest(table_name=table_name)):
                is_good, lines = index_scrub.describe(result)
                if result.status in (index_scrub.FILLING, index_scrub.DELETING, index_scrub.STRONG):
                    passed_over += 1
                    is_whole &= result.status not in unproven
                else:
                    indexes += 1
                    bad += not is_good
                print("\n".join(lines), file=out, flush=True)
    except grpc.RpcError as error:
        reason = error.details() if isinstance(error, grpc.Call) else str(error)
        print(f"quorate: the admin process at {admin}: {reason}", file=err)
        return 1
    text = f"{counted(indexes, 'index', 'indexes')} compared, {indexes - bad:,} of them equal to their tables"
    print(text + (f"; {passed_over} passed over" if passed_over else ""), file=out)
    return 1 if bad else 0 if is_whole else EXIT_INCOMPLETE
