"""The node's ports: a node on its own does not pay for consensus between nodes."""

import subprocess
import sys

import pytest


@pytest.mark.ci
def test_a_single_node_never_loads_grpc():
    program = "import sys, odradek.node.server.server; sys.exit('grpc' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0
