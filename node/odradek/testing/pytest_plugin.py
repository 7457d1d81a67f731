"""Installing Odradek registers these fixtures with pytest. They work in both `def` and `async def` tests.

The marker `@pytest.mark.odradek(...)` configures the fixtures. Its arguments `settings`, `grpc`, `data` and
`definitions` are passed to the test's `BrokerThread`. If a test uses several broker fixtures, the marker configures
only one: `odradek_broker` if the test uses it, and otherwise `odradek_module_broker`. The arguments `partitions` and
`configs` give the partition count and settings of the topic that `odradek_topic` creates.

A broker that several tests share starts with the combined settings from all their markers. If two of these tests give
the same setting different values, the later test fails. Errors and delays that a test sets with `faults` are removed
after that test.

In pytest's configuration file, `odradek_settings` takes lines of name=value for every broker, and `odradek_grpc = true`
opens the gRPC listener. `odradek_definitions` names the definitions file of every broker whose marker has none. The
plugin imports the broker only when a test uses a fixture.
"""

from __future__ import annotations

import itertools
import os
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from odradek.testing.broker_thread import BrokerThread

_BROKER_ARGUMENTS = frozenset({"settings", "grpc", "data", "definitions"})
_TOPIC_ARGUMENTS = frozenset({"partitions", "configs"})
_BROKERS = ("odradek_broker", "odradek_module_broker", "odradek_session_broker")
_DEFAULT_BROKER = "odradek_default_broker"
_running = pytest.StashKey[list["BrokerThread"]]()
_conflict = pytest.StashKey[str]()
_topic_numbers = itertools.count(1)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini(
        "odradek_settings", "settings of every broker that the fixtures start: name=value", type="linelist"
    )
    parser.addini(
        "odradek_grpc", "whether the brokers of the fixtures have a gRPC listener", type="bool", default=False
    )
    parser.addini(
        "odradek_definitions",
        "the definitions file of the fixtures' brokers, relative to this file",
        type="string",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "odradek(settings={}, grpc=False, data=None, definitions=None, partitions=1, configs={}): settings of the"
        " broker that the test uses, and of the topic that odradek_topic creates",
    )


@pytest.fixture
def odradek_broker(request: pytest.FixtureRequest) -> Iterator[BrokerThread]:
    """A new, empty `BrokerThread` for one test."""
    yield from _broker(request.config, [request.node])


@pytest.fixture(scope="module")
def odradek_module_broker(request: pytest.FixtureRequest) -> Iterator[BrokerThread]:
    """One broker for the tests of a module. `odradek_topic` gives each test a topic of its own."""
    yield from _broker(request.config, _users(request))


@pytest.fixture(scope="session")
def odradek_session_broker(request: pytest.FixtureRequest) -> Iterator[BrokerThread]:
    """One broker for all tests that use it. `odradek_topic` gives each test a topic of its own."""
    yield from _broker(request.config, _users(request))


@pytest.fixture
def odradek_topic(request: pytest.FixtureRequest) -> str:
    """The name of a new topic on the test's broker. A test without a broker fixture uses `odradek_session_broker`."""
    given = _marked(request.node)
    broker: BrokerThread = request.getfixturevalue(_broker_among(request.fixturenames) or _BROKERS[-1])
    name = f"{_plain(request.node.name)}-{next(_topic_numbers)}"
    return broker.create_topic(name, given.get("partitions", 1), given.get("configs") or {})


@pytest.fixture
def odradek_default_broker(request: pytest.FixtureRequest) -> Iterator[BrokerThread]:
    """The test's broker, which clients without an address use, such as the application's `Producer()`. A test without
    another broker fixture gets `odradek_broker`."""
    broker: BrokerThread = request.getfixturevalue(_broker_among(request.fixturenames) or _BROKERS[0])
    with broker.as_default():
        yield broker


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    if _conflict in item.stash:
        pytest.fail(item.stash[_conflict], pytrace=False)


def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Clear the faults of all running brokers, so that they do not affect the next test."""
    for broker in item.config.stash.get(_running, []):
        broker.faults.clear()


def _broker_among(fixtures: Sequence[str]) -> str | None:
    implied = _BROKERS[-1] if "odradek_topic" in fixtures else None
    if _DEFAULT_BROKER in fixtures:
        implied = _BROKERS[0]
    return next((name for name in _BROKERS if name in fixtures), implied)


def _users(request: pytest.FixtureRequest) -> list[pytest.Item]:
    """Return the tests that use this shared broker fixture, whose markers together configure it."""
    return [
        item
        for item in request.session.items
        if _broker_among(getattr(item, "fixturenames", ())) == request.fixturename
        and request.node in item.listchain()
    ]


def _broker(config: pytest.Config, users: Sequence[pytest.Item]) -> Iterator[BrokerThread]:
    from odradek.testing.broker_thread import BrokerThread

    chosen: dict[str, Any] = {}
    wants_grpc = []
    for item in users:
        try:
            given = _marked(item)
            chosen = _merged(chosen, given)
        except pytest.UsageError as error:  # the other tests still get their broker
            if len(users) == 1:
                raise
            item.stash[_conflict] = str(error)
        else:
            is_default = _DEFAULT_BROKER in getattr(item, "fixturenames", ())
            wants_grpc.append(is_default or given.get("grpc", config.getini("odradek_grpc")))
    grpc = any(wants_grpc or [config.getini("odradek_grpc")])
    data = chosen.pop("data", None)
    definitions = chosen.pop("definitions", _ini_definitions(config))
    settings = _ini_settings(config) | chosen
    running = config.stash.setdefault(_running, [])
    with BrokerThread(settings=settings, grpc=grpc, data=data, definitions=definitions) as broker:
        running.append(broker)
        yield broker
        running.remove(broker)


def _merged(chosen: dict[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Merge one marker's settings, data and definitions into the earlier ones. Raises UsageError on a conflict."""
    from odradek.testing.broker import settings_as_text

    wanted: dict[str, Any] = settings_as_text(dict(given.get("settings") or {}))
    if (data := given.get("data")) is not None:
        if not isinstance(data, str | os.PathLike):
            raise pytest.UsageError(
                f"@pytest.mark.odradek: data must be the path of a directory, not {data!r}"
            )
        wanted["data"] = os.fspath(data)
    if (definitions := given.get("definitions")) is not None:
        wanted["definitions"] = (
            os.fspath(definitions) if isinstance(definitions, os.PathLike) else definitions
        )
    for name, value in wanted.items():
        if chosen.get(name, value) != value:
            raise pytest.UsageError(
                f"@pytest.mark.odradek: this test asks for {name}={value}, but it shares its broker with a test that "
                f"asks for {chosen[name]}: use odradek_broker"
            )
    return chosen | wanted


def _marked(item: pytest.Item) -> dict[str, Any]:
    """Merge the arguments of a test's `odradek` markers; the closest wins. Raises UsageError for an unknown one."""
    given: dict[str, Any] = {}
    for mark in reversed(list(item.iter_markers("odradek"))):
        unknown = set(mark.kwargs) - _BROKER_ARGUMENTS - _TOPIC_ARGUMENTS
        if unknown or mark.args:
            wrong = ", ".join(sorted(unknown)) or "an argument without a name"
            known = ", ".join(sorted(_BROKER_ARGUMENTS | _TOPIC_ARGUMENTS))
            raise pytest.UsageError(f"@pytest.mark.odradek: {wrong}; it takes {known}")
        given |= mark.kwargs
    return given


def _ini_settings(config: pytest.Config) -> dict[str, Any]:
    settings = {}
    for line in config.getini("odradek_settings"):
        name, separator, value = line.partition("=")
        if not separator or not name.strip():
            raise pytest.UsageError(f"odradek_settings: {line}: expected name=value")
        settings[name.strip()] = value.strip()
    return settings


def _ini_definitions(config: pytest.Config) -> str | None:
    path = config.getini("odradek_definitions")
    folder = config.inipath.parent if config.inipath else config.rootpath
    return str(folder / path) if path else None


def _plain(name: str) -> str:
    """Convert the name of a test to characters that a topic name allows."""
    return "".join(one if one.isascii() and (one.isalnum() or one in "._-") else "-" for one in name)[:200]
