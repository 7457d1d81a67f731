"""scripts/audit.py with the real pip-audit, which asks an advisory service of the test."""

import json
import os
import runpy
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from tests.support.places import ROOT

SCRIPT = str(ROOT / "scripts/audit.py")
ADVISORY = {
    "id": "PYSEC-0000-1",
    "affected": [
        {
            "package": {"name": "leaky", "ecosystem": "PyPI"},
            "ranges": [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "1.1"}]}],
        }
    ],
}


class Advisories(BaseHTTPRequestHandler):
    """OSV's query API."""

    def do_POST(self):
        name = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["package"]["name"]
        self.send_response(403 if name == "refused" else 200)
        self.end_headers()
        self.wfile.write(json.dumps({"vulns": [ADVISORY]} if name == "leaky" else {}).encode())


@pytest.mark.ci
@pytest.mark.parametrize(
    ("package", "flags", "code", "text"),
    [
        ("sound", ["--strict"], 0, "audited 1 packages: no known vulnerability"),
        ("leaky", [], 1, "VULNERABLE: leaky 1.0: PYSEC-0000-1, fixed in 1.1"),
        ("refused", [], 0, "THE AUDIT IS INCOMPLETE"),
        ("refused", ["--strict"], 2, "NOT AUDITED: all packages: pip-audit failed"),
    ],
)
def test_outcomes(tmp_path, package, flags, code, text):
    requirements = tmp_path / "requirements.txt"
    requirements.write_text(f"{package}==1.0\n")
    with HTTPServer(("127.0.0.1", 0), Advisories) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        environment = os.environ | {
            "PIP_AUDIT_VULNERABILITY_SERVICE": "osv",
            "PIP_AUDIT_OSV_URL": f"http://127.0.0.1:{server.server_port}",
            "XDG_CACHE_HOME": str(tmp_path),
            "no_proxy": "127.0.0.1",
        }
        command = [sys.executable, SCRIPT, requirements, *flags]
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert (done.returncode, text in done.stdout) == (code, True), done


def test_a_package_that_the_index_has_no_advisories_for_is_not_called_sound():
    verdict = runpy.run_path(SCRIPT)["verdict"]
    packages = [{"name": "h11", "version": "1", "vulns": []}, {"name": "lz4", "skip_reason": "not found"}]
    assert verdict(packages, strict=True)[0] == 2
    code, lines = verdict(packages, strict=False)
    assert (code, lines[0]) == (0, "NOT AUDITED: lz4: not found")
    assert "INCOMPLETE" in lines[-1]
