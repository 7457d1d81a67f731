import pickle
import threading
import traceback
from dataclasses import dataclass
from urllib.error import HTTPError

import pytest

from odradek.client.cli.processes.channel import PackedError
from odradek.client.patterns import Reject
from odradek.client.patterns.worker.handlers import error_text


class TwoArgumentsError(Reject):
    def __init__(self, status, why):
        super().__init__(f"{status} {why}")
        self.status, self.lock = status, threading.Lock()


class PrefixedError(Exception):
    def __init__(self, name):
        super().__init__(f"no {name}")


@dataclass(frozen=True)
class FrozenError(Exception):
    status: int


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (FileNotFoundError(2, "gone", "a.txt"), FileNotFoundError),
        (TwoArgumentsError(404, "gone"), TwoArgumentsError),
        (PrefixedError("mail"), PrefixedError),
        (FrozenError(429), FrozenError),
        (HTTPError("url", 503, "busy", {}, None), HTTPError),
        (type("Local", (Reject,), {})(threading.Lock()), Reject),
        (ExceptionGroup("some", [TwoArgumentsError(1, "a")]), Exception),
    ],
)
def test_an_error_keeps_its_class_text_and_attributes(error, kind):
    arrived = pickle.loads(pickle.dumps(PackedError.of(error))).unpack()
    assert isinstance(arrived, kind) and error_text(arrived) == error_text(error)
    assert getattr(arrived, "status", None) == getattr(error, "status", None)
    assert "In the handler's process" in "".join(traceback.format_exception(arrived))
