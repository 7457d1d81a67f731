"""What an import of the client loads."""

import subprocess
import sys


def test_importing_an_error_loads_no_other_module_of_the_client():
    program = "import sys, odradek.client.errors; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert sorted(name for name in loaded.split() if name.startswith(("odradek.", "grpc"))) == [
        "odradek.client",
        "odradek.client.errors",
    ]
