"""Loads the certificates of a node's listeners, and reloads them while the node runs."""

from __future__ import annotations

import asyncio
import logging
import os
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.common.clock import monotonic, wall_ms
from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.config.definitions import broker_names

if TYPE_CHECKING:
    from odradek.node.security.tls.contexts import TlsContexts

WATCH_INTERVAL_S = 1.0
_FILES: Final = ("ssl.keystore.location", "ssl.truststore.location")
_RETRY_S: Final = 60
"""A refused certificate is tried again after this time, because it may have become valid."""

log = logging.getLogger(__name__)


class _TlsSource(NamedTuple):
    """A listener's `ssl.*` settings and the status of its store files, which are compared to detect a change."""

    settings: list[object]
    files: list[object]

    @classmethod
    def of(cls, config: NodeConfig, listener: str) -> _TlsSource:
        security = config.security_of(listener)
        files: list[object] = []
        for setting in _FILES:
            with suppress(OSError, ValueError):  # `load` reports it
                status = os.stat(security.text(setting))
                files.append((status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns))
        return cls([security.value(name) for name in broker_names() if name.startswith("ssl.")], files)


class Certificates:
    """Holds the current `TlsContexts` of each listener.

    A thread reloads them when a setting or a file has changed. It starts with the first listener that uses TLS."""

    def __init__(self, config: Callable[[str], NodeConfig]) -> None:
        """`config` returns the current settings for a listener's name."""
        self._config = config
        self.loaded: dict[str, TlsContexts] = {}  # by listener name
        self.failed_handshakes: dict[str, int] = {}  # by listener name
        self._refusals = RateLimitedLog(log)
        self._sources: dict[str, _TlsSource] = {}
        self._refused: dict[str, tuple[_TlsSource, float]] = {}  # with the time of the next attempt
        self._watched: dict[str, NodeConfig] = {}  # by listener name; the thread must not call `_config`
        self._wake = threading.Event()
        self._refreshing = threading.Lock()
        self._is_stopped = False

    def of(self, listener: str) -> TlsContexts:
        """Returns a listener's contexts, cheaply enough for each connection. The first call may raise ConfigError."""
        if listener not in self.loaded:
            from odradek.node.security.tls.contexts import load

            config = self._config(listener)
            self._sources[listener] = _TlsSource.of(config, listener)
            tls = load(config, listener)
            self._watched[listener] = config
            self.loaded[listener] = tls
            self.failed_handshakes[listener] = 0
            if 0 < tls.expires_ms < wall_ms():
                log.warning(
                    "the certificate of the listener %s has expired: clients will refuse it", listener
                )
            if len(self.loaded) == 1:
                threading.Thread(target=self._watch, name="certificates", daemon=True).start()
        return self.loaded[listener]

    def on_failed_handshake(self, listener: str, peer: str, reason: str) -> None:
        self.failed_handshakes[listener] += 1
        text = "the TLS handshake of %s on the listener %s failed: %s"
        self._refusals.warn(f"{listener} {reason}", text, peer, listener, reason)

    def on_config(self) -> None:
        """Wakes the reloading thread after a change of the dynamic settings."""
        self._watched = {listener: self._config(listener) for listener in self.loaded}
        self._wake.set()

    def require_trust_stores(self) -> None:
        """Raises ConfigError if the stored dynamic settings ask for client certificates without a trust store.

        The listener would otherwise keep the settings of the file, which may ask for no certificate."""
        for listener in self.loaded:
            from odradek.node.security.tls.contexts import require_trust_store

            require_trust_store(self._config(listener), listener)

    async def catch_up(self) -> None:
        """Return when the listeners use the current dynamic settings, which may be stricter than the file's."""
        self.on_config()
        if any(_TlsSource.of(self._config(name), name) != source for name, source in self._sources.items()):
            await asyncio.to_thread(self._refresh_all)

    async def check(self, config: NodeConfig, names: Collection[str]) -> None:
        """Raises ConfigError unless all TLS listeners can use the new `config`. `names` are the altered settings."""
        for listener in list(self.loaded):
            if not config.borrows_listener(listener):
                await asyncio.to_thread(self._check, config, names, listener)
        self._wake.set()  # a request that repeats a path changes no setting, but asks for a reload

    def stop(self) -> None:
        self._is_stopped = True
        self._wake.set()

    def _check(self, config: NodeConfig, names: Collection[str], listener: str) -> None:
        from odradek.node.security.tls.contexts import load
        from odradek.node.security.tls.replacement import check_replacement

        is_named = any(config.security_of(listener).name_of(setting) in names for setting in _FILES)
        if is_named or _TlsSource.of(config, listener).settings != self._sources[listener].settings:
            check_replacement(config, self.loaded[listener], load(config, listener))

    def _watch(self) -> None:
        while not self._is_stopped:
            self._wake.clear()
            self._refresh_all()
            self._wake.wait(WATCH_INTERVAL_S)

    def _refresh_all(self) -> None:
        with self._refreshing:
            for listener in list(self.loaded):
                try:
                    self._refresh(self._watched[listener], listener)
                except Exception as error:
                    is_bug = not isinstance(error, ConfigError)
                    log.error("the listener %s keeps its certificates: %s", listener, error, exc_info=is_bug)

    def _refresh(self, config: NodeConfig, listener: str) -> None:
        from odradek.node.security.tls.contexts import load
        from odradek.node.security.tls.replacement import check_replacement

        source, before = _TlsSource.of(config, listener), self._sources[listener]
        refused, retry_s = self._refused.get(listener, (None, 0))
        if source == before or (source == refused and monotonic() < retry_s):
            return
        self._refused[listener] = source, monotonic() + _RETRY_S
        new = load(config, listener)
        # For changed settings `check` has compared DN and SANs, perhaps before a restart and with another ssl.allow.*.
        is_same = source.settings == before.settings
        check_replacement(config, self.loaded[listener], new, compares_names=is_same)
        del self._refused[listener]
        self.loaded[listener], self._sources[listener] = new, source
        log.info("the listener %s has loaded its certificates again", listener)
