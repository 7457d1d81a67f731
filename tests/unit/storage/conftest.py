import pytest
from tests.support.storage_kit import Storage


@pytest.fixture
def storage():
    return Storage()


@pytest.fixture
def log(storage):
    return storage.open()
