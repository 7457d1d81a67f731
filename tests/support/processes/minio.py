"""MinIO as a process, for backups in a bucket."""

import subprocess
import urllib.request
from contextlib import contextmanager, suppress

from tests.support.clients.toolchains import needed
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import wait_until


@contextmanager
def s3_server(folder):
    """MinIO with the bucket `backups`. Yields the variables for it."""
    program, (port, console) = needed("minio", "conda-forge has it as minio-server"), quiet_ports(2)
    (folder / "backups").mkdir(parents=True)
    keys = {"MINIO_ROOT_USER": "odradek", "MINIO_ROOT_PASSWORD": "secret-key", "MINIO_UPDATE": "off"}
    command = [
        program,
        "server",
        "--quiet",
        "--address",
        f"{HOST}:{port}",
        "--console-address",
        f"{HOST}:{console}",
        folder,
    ]

    def is_ready():
        with suppress(OSError), urllib.request.urlopen(f"http://{HOST}:{port}/minio/health/cluster"):
            return True

    with subprocess.Popen(
        command, env=keys | {"HOME": str(folder.parent)}, stdout=subprocess.DEVNULL
    ) as server:
        try:
            wait_until(is_ready, 60, "MinIO")
            yield {
                "AWS_ENDPOINT_URL": f"http://{HOST}:{port}",
                "AWS_ACCESS_KEY_ID": "odradek",
                "AWS_SECRET_ACCESS_KEY": "secret-key",
            }
        finally:
            server.kill()
