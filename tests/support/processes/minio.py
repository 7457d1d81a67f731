"""MinIO as a process, for backups and tiered storage in a bucket."""

import subprocess
import urllib.request
from contextlib import contextmanager, suppress

from tests.support.clients.toolchains import needed
from tests.support.processes.servers import HOST, quiet_ports
from tests.support.waiting import wait_until


class Minio:
    """MinIO with the bucket `backups`. It keeps its port and its objects over restarts."""

    def __init__(self, folder):
        self._program = needed("minio", "conda-forge has it as minio-server")
        self._folder = folder
        self._port, self._console_port = quiet_ports(2)
        self._process = None
        self.variables = {
            "AWS_ENDPOINT_URL": f"http://{HOST}:{self._port}",
            "AWS_ACCESS_KEY_ID": "odradek",
            "AWS_SECRET_ACCESS_KEY": "secret-key",
        }
        (folder / "backups").mkdir(parents=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def start(self):
        keys = {"MINIO_ROOT_USER": "odradek", "MINIO_ROOT_PASSWORD": "secret-key", "MINIO_UPDATE": "off"}
        addresses = ["--address", f"{HOST}:{self._port}", "--console-address", f"{HOST}:{self._console_port}"]
        self._process = subprocess.Popen(
            [self._program, "server", "--quiet", *addresses, self._folder],
            env=keys | {"HOME": str(self._folder.parent)},
            stdout=subprocess.DEVNULL,
        )
        wait_until(self._is_ready, 60, "MinIO")

    def _is_ready(self):
        with suppress(OSError), urllib.request.urlopen(f"http://{HOST}:{self._port}/minio/health/cluster"):
            return True

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None


@contextmanager
def s3_server(folder):
    """Runs a `Minio`, and yields the variables for it."""
    with Minio(folder) as server:
        server.start()
        yield server.variables
