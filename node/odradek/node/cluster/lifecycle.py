"""A broker's side of its cluster membership: registration, heartbeats, unfencing and controlled shutdown.

A fenced broker sends heartbeats rapidly, to be unfenced soon. An unfenced one sends them at its interval, and rapidly
while no controller answers, to reach a new active one at once. One that is set aside is in no hurry.

Source: KIP-631, Kafka's BrokerLifecycleManager.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import NamedTuple

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.node.cluster.lease import Lease
from odradek.node.cluster.service_state import ServiceState
from odradek.node.config import NodeConfig
from odradek.node.controller.settings import heartbeat_interval_ms
from odradek.node.coordinator.shard_count import other_count
from odradek.node.requests.router import NoAnswerError, Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.controller import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    BrokerRegistrationRequest,
    BrokerRegistrationResponse,
)

log = logging.getLogger(__name__)

_SOON_MS = 20
_RETRY_MS = 50
_FAILED_MS = 1_000
_HEARTBEAT_TIMEOUT_S_MIN = 1
_REGISTRATION_TIMEOUT_S = 5
_GONE = (ErrorCode.STALE_BROKER_EPOCH, ErrorCode.BROKER_ID_NOT_REGISTERED)


class RegistrationRefusedError(Exception):
    """The controller refuses to register this broker. The text is a sentence for the operator."""


class BrokerHealth(NamedTuple):
    """The problems that a broker reports in its heartbeats, so that other brokers lead its partitions.

    `offline`, `unwritable` and `slow` are the ids of log directories that failed, accept no writes for now, or lag.
    `is_metadata_stale`: this node cannot apply new metadata, so it might miss that it no longer leads a partition.
    The other fields are those of `controller/brokers/brokers.BrokerHeartbeat`.
    """

    offline: list[bytes]
    unwritable: list[bytes]
    is_metadata_stale: bool = False
    slow: Sequence[bytes] = ()
    sync_ms: int = 0
    unreachable_nodes: Sequence[int] = ()
    bound_clients: int = 0


class BrokerLifecycle:
    """Registers this broker with the active controller, and sends the heartbeats that let it keep accepting writes."""

    def __init__(
        self,
        config: NodeConfig,
        router: Router,
        lease: Lease,
        service_state: ServiceState,
        registration: BrokerRegistrationRequest,
        health: Callable[[], BrokerHealth],
        metadata_offset: Callable[[], int],
        elapsed_ms: Callable[[], int],
        is_in_image: Callable[[], bool],
        settle_shards: Callable[[int], int],
    ) -> None:
        """`settle_shards` gets the cluster's number of coordinator shards, and returns that of this node."""
        self._settle_shards = settle_shards
        self._config = config
        self._interval_ms = heartbeat_interval_ms(config)
        if self._interval_ms < config.broker_heartbeat_interval_ms:
            log.warning(
                "broker.heartbeat.interval.ms=%d is too long for broker.session.timeout.ms=%d: this node sends"
                " heartbeats every %d ms",
                config.broker_heartbeat_interval_ms,
                config.broker_session_timeout_ms,
                self._interval_ms,
            )
        self._router = router
        self._lease = lease
        self._service_state = service_state
        self._registration = registration
        self._health = health
        self._metadata_offset = metadata_offset
        self._elapsed_ms = elapsed_ms
        self._is_in_image = is_in_image
        self._serving = asyncio.Event()
        self._may_shut_down = asyncio.Event()
        self._wants_to_leave = self._has_given_up = False
        self._heartbeat_now = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._refusals = RateLimitedLog(log)
        self._is_cut_off = False
        """Whether no heartbeat was confirmed for a whole lease."""
        self._confirmed_ms = elapsed_ms()
        self._leaves_unconfirmed_ms = min(
            config.quorum_fetch_timeout_ms + _FAILED_MS, config.broker_session_timeout_ms
        )
        """A broker that stops waits for one election of a controller, no more: the voters may have stopped too."""
        self._set_aside_id = 0
        self.others_sync_ms = 0
        """How long a sync usually takes on the other hosts, as the controller has said last. 0 if it is unknown."""
        self.broker_epoch = -1

    @property
    def is_serving(self) -> bool:
        """Whether this broker is registered and unfenced, according to the last heartbeat."""
        return self._serving.is_set()

    async def register(self) -> int:
        """Register, with retries, and return the broker epoch. Raises RegistrationRefusedError."""
        deadline_ms = self._elapsed_ms() + self._config.initial_broker_registration_timeout_ms
        while True:
            try:
                answer: BrokerRegistrationResponse = await self._router.attempt(
                    self._router.own, self._registration, after(_REGISTRATION_TIMEOUT_S)
                )
            except NoAnswerError as error:
                reason = str(error)
            else:
                error_code = ErrorCode(answer.error_code)
                if error_code is ErrorCode.NONE:
                    theirs = answer.coordinator_shards
                    if (ours := self._settle_shards(theirs)) != theirs:
                        raise RegistrationRefusedError(other_count(ours, theirs))
                    self.broker_epoch = answer.broker_epoch
                    self._registration.previous_broker_epoch = answer.broker_epoch
                    self._registration.shortened_topics = []  # reported only at the first registration
                    self._registration.shortened_partitions = []
                    return answer.broker_epoch
                if error_code is ErrorCode.INCONSISTENT_CLUSTER_ID:
                    raise RegistrationRefusedError(
                        f"this node belongs to cluster {self._registration.cluster_id}, the controllers to another one"
                    )
                reason = _sentence(error_code)
            self._refusals.warn(reason, "the active controller has not registered this node yet: %s", reason)
            if self._elapsed_ms() > deadline_ms:
                raise RegistrationRefusedError(
                    f"the active controller did not register this node in time: {reason}"
                )
            await asyncio.sleep(_RETRY_MS / 1000)

    def begin(self) -> None:
        self._task = self._task or asyncio.get_running_loop().create_task(self._beat())

    def resume(self, broker_epoch: int) -> None:
        """Start the heartbeats of a broker that is already registered and unfenced: a lone node that another joins."""
        self.broker_epoch = self._registration.previous_broker_epoch = broker_epoch
        self._serving.set()
        self.begin()

    async def serving(self) -> None:
        """Return when the controller has unfenced this node."""
        await self._serving.wait()

    def heartbeat_now(self) -> None:
        """Send the next heartbeat at once, for example because the controller changed or a log directory failed."""
        self._heartbeat_now.set()

    async def leave(self, timeout_ms: int) -> bool:
        """Ask the controller for a controlled shutdown of this broker. Return False if it is not confirmed in time."""
        self._wants_to_leave = True
        self.heartbeat_now()
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                await self._may_shut_down.wait()
        except TimeoutError:
            return False
        return not self._has_given_up

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _beat(self) -> None:
        while not self._may_shut_down.is_set():
            try:
                pause_ms = await self._beat_once()
            except Exception:  # without heartbeats the broker would stay fenced
                log.exception("a heartbeat failed and will be retried")
                pause_ms = _FAILED_MS
            timer = asyncio.get_running_loop().call_later(pause_ms / 1000, self._heartbeat_now.set)
            try:
                await self._heartbeat_now.wait()
            finally:
                timer.cancel()
            self._heartbeat_now.clear()

    async def _beat_once(self) -> int:
        """Send one heartbeat, and return the time until the next one in ms."""
        sent_ms = self._elapsed_ms()
        health = self._health()
        if health.is_metadata_stale:
            self._lease.drop()  # others lead as soon as the controller reads this
        request = BrokerHeartbeatRequest(
            broker_id=self._registration.broker_id,
            broker_epoch=self.broker_epoch,
            current_metadata_offset=self._metadata_offset(),
            want_fence=health.is_metadata_stale,
            want_shut_down=self._wants_to_leave,
            offline_log_dirs=health.offline,
            unwritable_log_dirs=health.unwritable,
            slow_log_dirs=list(health.slow),
            lease_ms=self._lease.length_ms,
            sync_ms=health.sync_ms,
            unreachable_nodes=list(health.unreachable_nodes),
            bound_clients=health.bound_clients,
            set_aside_id=self._set_aside_id,
        )
        timeout_s = max(_HEARTBEAT_TIMEOUT_S_MIN, self._config.broker_session_timeout_ms / 2 / 1000)
        try:
            answer = await self._router.attempt(self._router.own, request, after(timeout_s))
        except NoAnswerError as error:
            self._on_silence(str(error))
            return _RETRY_MS
        error_code = ErrorCode(answer.error_code)
        if error_code in _GONE:
            return await self._register_again(error_code)
        if error_code is not ErrorCode.NONE:
            self._on_silence(_sentence(error_code))
            return _RETRY_MS
        is_news = answer.set_aside_id != self._set_aside_id
        if answer.is_fenced or health.is_metadata_stale:
            self._on_fenced(answer, health)
        else:
            self._on_confirmed(sent_ms)
        self._set_aside_id = answer.set_aside_id  # only after the lease is dropped
        self.others_sync_ms = answer.others_sync_ms
        if answer.should_shut_down:
            self._may_shut_down.set()
        is_near = answer.is_fenced and not health.is_metadata_stale and (is_news or not answer.set_aside_id)
        if is_near or self._wants_to_leave:
            return _SOON_MS
        # The lease counts from `sent_ms`, so a slow answer has used up a part of it.
        # Just after a multiple of the interval, the node's other timers and the host's other brokers are awake too.
        return max(0, sent_ms - sent_ms % self._interval_ms + self._interval_ms + 1 - self._elapsed_ms())

    def _on_confirmed(self, sent_ms: int) -> None:
        self._confirmed_ms = sent_ms
        self._service_state.on_confirmed()
        self._lease.renew(sent_ms)
        self._serving.set()
        if self._is_cut_off:
            self._is_cut_off = False
            log.info("the active controller confirms heartbeats again: this node accepts writes")

    def _on_fenced(self, answer: BrokerHeartbeatResponse, health: BrokerHealth) -> None:
        if answer.set_aside_id:
            self._service_state.on_set_aside(answer.set_aside_reason)
        elif self._serving.is_set():
            why = (
                "its disk cannot store the metadata"
                if health.is_metadata_stale
                else "the active controller fenced it"
            )
            log.warning("this node is fenced, and other nodes lead its partitions: %s", why)
        self._serving.clear()
        self._lease.drop()

    def _on_silence(self, reason: str) -> None:
        """Handle a heartbeat that the controller did not confirm. If that lasts, end a controlled shutdown and warn."""
        is_long = self._elapsed_ms() - self._confirmed_ms >= self._leaves_unconfirmed_ms
        if self._wants_to_leave and is_long:
            self._has_given_up = True
            self._may_shut_down.set()
        if not self._lease.is_held():
            self._is_cut_off = True
            self._refusals.warn(
                "",
                "this node accepts no writes until the active controller confirms its heartbeat: %s",
                reason,
            )

    async def _register_again(self, error_code: ErrorCode) -> int:
        self._serving.clear()
        self._lease.drop()
        if self._is_in_image():
            # The controllers may have lost their disks. Registering again would hide that from the check in
            # `server/joining` at the next start.
            self._on_silence(_sentence(error_code))
            return _RETRY_MS
        log.warning("this node registers again: %s", _sentence(error_code))
        try:
            await self.register()
        except RegistrationRefusedError as error:
            log.error("%s", error)
            return self._interval_ms
        return _SOON_MS


def _sentence(error: ErrorCode) -> str:
    known = {
        ErrorCode.DUPLICATE_BROKER_REGISTRATION: "another node with the same node.id is alive",
        ErrorCode.STALE_BROKER_EPOCH: "its node.id has a newer registration",
        ErrorCode.BROKER_ID_NOT_REGISTERED: "it was removed from the cluster",
        ErrorCode.NOT_CONTROLLER: "the controllers are electing a leader",
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED: "its principal needs ClusterAction on the cluster",
    }
    return known.get(error, error.name)
