"""What a module must not bring along when a fresh process imports it."""

import subprocess
import sys

from tests.unit.router.test_service_table import BESIDE_DYNAMODB


def test_a_router_starts_without_any_implementation():
    code = "import sys, router.main; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "router.services.table" in loaded
    assert not {each.implementation.partition(":")[0] for each in BESIDE_DYNAMODB} & {*loaded}


def test_httpcore_is_imported_only_for_a_call():
    code = "import sys, runtime.process.platform; sys.exit('httpcore' in sys.modules)"
    subprocess.run([sys.executable, "-c", code], check=True)


def test_the_supervisor_imports_neither_grpc_nor_the_metrics_library():
    code = (
        "import sys, cli.main, cli.up.supervisor\n"
        "print([m for m in ('grpc', 'prometheus_client', 'google.protobuf', 'plyvel') if m in sys.modules])"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "[]"
