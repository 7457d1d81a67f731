"""The console's front-end libraries: copies them from npm, and adds them to an SBOM.

`manifest.json` beside the copies names each package, its version, and the files that are taken from it unchanged.
"""

import argparse
import hashlib
import json
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

VENDOR = Path(__file__).resolve().parents[1] / "node/odradek/node/api/console/static/vendor"
MANIFEST = VENDOR / "manifest.json"
#: Where VENDOR is in the wheel.
INSTALLED = "odradek/node/api/console/static/vendor"


def fetch(package: dict[str, Any]) -> dict[str, bytes]:
    """The package's files by their names here. Writes its licence and checksums into `package`."""
    spec = f"{package['name']}@{package['version']}"
    with TemporaryDirectory() as folder:
        # npm knows the user's registry and checks the download against the registry's checksum.
        command = [shutil.which("npm") or sys.exit("This needs npm on the PATH."), "pack", spec]
        done = subprocess.run([*command, "--ignore-scripts"], cwd=folder, capture_output=True, text=True)
        if done.returncode:
            sys.exit(f"npm pack {spec} failed:\n{done.stderr}")
        [packed] = Path(folder).glob("*.tgz")
        package["sha256"] = hashlib.sha256(packed.read_bytes()).hexdigest()
        with tarfile.open(packed) as archive:
            members = {one.name.partition("/")[2]: one for one in archive if one.isfile()}

            def read(path: str) -> bytes:
                if path not in members:
                    sys.exit(f"{spec} has no file {path}. Correct the path in {MANIFEST}.")
                return archive.extractfile(members[path]).read()

            about = json.loads(read("package.json"))
            files = {name: read(file["path"]) for name, file in package["files"].items()}
    package.update(version=about["version"], license=about["license"])
    for name, content in files.items():
        package["files"][name]["sha256"] = hashlib.sha256(content).hexdigest()
    return files


def update(packages: list[dict[str, Any]]) -> None:
    """Replace the copies by those of the manifest's versions. Changes nothing unless all can be fetched."""
    files = {name: content for package in packages for name, content in fetch(package).items()}
    for name, content in files.items():
        (VENDOR / name).write_bytes(content)
    MANIFEST.write_text(json.dumps(packages, indent=2) + "\n", encoding="utf-8")


def component(package: dict[str, Any]) -> dict[str, Any]:
    """A package in CycloneDX, with the checksum of its archive, and its files in the wheel as its parts."""
    purl = f"pkg:npm/{package['name']}@{package['version']}"
    return {
        "type": "library",
        "bom-ref": purl,
        "name": package["name"],
        "version": package["version"],
        "purl": purl,
        "licenses": [{"license": {"id": package["license"]}}],
        "hashes": [{"alg": "SHA-256", "content": package["sha256"]}],
        "components": [
            {
                "type": "file",
                "name": f"{INSTALLED}/{name}",
                "hashes": [{"alg": "SHA-256", "content": file["sha256"]}],
            }
            for name, file in package["files"].items()
        ],
    }


def add_to_sbom(packages: list[dict[str, Any]], path: Path) -> None:
    """List the packages in the SBOM at `path`, as dependencies of what it describes."""
    sbom = json.loads(path.read_bytes())
    added = [component(package) for package in packages]
    [root] = [one for one in sbom["dependencies"] if one["ref"] == sbom["metadata"]["component"]["bom-ref"]]
    root.setdefault("dependsOn", []).extend(one["bom-ref"] for one in added)
    sbom["components"] += added
    sbom["dependencies"] += [{"ref": one["bom-ref"]} for one in added]
    path.write_text(json.dumps(sbom, indent=2) + "\n", encoding="utf-8")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("update", help="copy the versions that the manifest names; needs npm")
    commands.add_parser("sbom", help="add them to a CycloneDX file").add_argument("file", type=Path)
    options = parser.parse_args()
    listed = json.loads(MANIFEST.read_bytes())
    if options.command == "update":
        update(listed)
    else:
        add_to_sbom(listed, options.file)
