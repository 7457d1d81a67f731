import pytest
from tests.support.in_process.storage_kit import Storage


@pytest.fixture
def storage():
    return Storage()


@pytest.fixture
def log(storage):
    return storage.open()
