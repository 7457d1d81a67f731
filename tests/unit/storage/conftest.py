import pytest
from tests.support.in_process.storage_kit import Storage


@pytest.fixture
def storage():
    return Storage()


@pytest.fixture
def log(storage):
    return storage.open()


@pytest.fixture
def one_batch_a_step(monkeypatch):
    monkeypatch.setattr("odradek.storage.segment.segment._CHUNK_BYTES", 61)
