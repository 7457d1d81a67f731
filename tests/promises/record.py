"""`python -m tests.promises.record` writes the requests and stored data of this release. Commit them."""

from pathlib import Path
from tempfile import TemporaryDirectory

from tests.promises import node_requests, sample_data

from odradek.common.version import VERSION

if __name__ == "__main__":
    with TemporaryDirectory() as data:
        node_requests.write()
        sample_data.store(VERSION, Path(data))
