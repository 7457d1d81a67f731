"""Look up pinned requirements with pip-audit. A known vulnerability is exit code 1.

pip-audit alone reports "No known vulnerabilities found" when the index has no advisories, as most mirrors have none.
This script says which packages were not audited. That is exit code 2 only with --strict.
"""

import argparse
import json
import subprocess
import sys
from typing import Any

TIMEOUT_S = 90


def ask(requirements: str) -> list[dict[str, Any]]:
    """pip-audit's entry for each package, or one entry with the reason why there are none."""
    command = [sys.executable, "-m", "pip_audit", "--requirement", requirements, "--no-deps", "--disable-pip"]
    command += ["--format=json", "--timeout=10", "--progress-spinner=off"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S)
        packages: list[dict[str, Any]] = json.loads(done.stdout)["dependencies"]
        return packages
    except subprocess.TimeoutExpired:
        reason = f"pip-audit did not finish in {TIMEOUT_S} s"
    except ValueError:
        reason = "pip-audit failed: " + " ".join(done.stderr.strip().splitlines()[-2:])
    return [{"name": "all packages", "skip_reason": reason}]


def verdict(packages: list[dict[str, Any]], strict: bool) -> tuple[int, list[str]]:
    """The exit code, and the lines to show."""
    skipped = [
        f"NOT AUDITED: {one['name']}: {one['skip_reason']}" for one in packages if "skip_reason" in one
    ]
    found = [
        f"VULNERABLE: {one['name']} {one['version']}: {flaw['id']}, fixed in "
        + (", ".join(flaw["fix_versions"]) or "no release")
        for one in packages
        for flaw in one.get("vulns", ())
    ]
    if found:
        return 1, [*skipped, *found]
    if skipped or not packages:
        warning = "WARNING: THE AUDIT IS INCOMPLETE. Run `make dist` where PyPI's advisories can be reached."
        return 2 if strict else 0, [*skipped, warning]
    return 0, [f"audited {len(packages)} packages: no known vulnerability"]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("requirements", help="a file with lines of NAME==VERSION")
    parser.add_argument("--strict", action="store_true", help="fail also if a package could not be audited")
    options = parser.parse_args()
    code, lines = verdict(ask(options.requirements), options.strict)
    sys.stdout.write("\n".join(lines) + "\n")
    sys.exit(code)
