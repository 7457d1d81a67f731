"""Finds the credentials of SCRAM users in the metadata log, and in the settings until the log has them.

The initial users of `odradek.scram.users` are valid in a cluster that has never had a user, and the active controller
writes them to the log. Those of `odradek.scram.recovery.users` always are: a controller stores them before it
serves. It leaves a note for each password, so that a forgotten setting cannot bring one back."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import cache
from typing import Final

from odradek.common.rate_limited_log import RateLimitedLog
from odradek.common.slices import run
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.controller.controller import Controller
from odradek.node.controller.operations import TIMEOUT_MS, ControllerError
from odradek.node.metadata.image import MIGRATION_NOTES
from odradek.node.metadata.records import ControllerResult
from odradek.node.metadata.tables import NO_SCRAM_USER, ScramRecord
from odradek.node.requests.router import Router, after
from odradek.node.security.audit import Audit
from odradek.node.security.authentication import sasl_client, scram
from odradek.node.security.authentication.sasl import TryLaterError
from odradek.node.security.authentication.scram import Credential, ScramMechanism
from odradek.proto.kafka.codec import decode_exactly, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import RestoreMetadataRequest
from odradek.proto.kafka.messages.scram import AlterUserScramCredentialsRequest

STARTING: Final = "this node is starting, and does not know the users of the cluster yet"
_RECOVERY: Final = "odradek.scram.recovery.users"
_RETRY_S: Final = 0.5
_NOTE_HASH: Final = scram.MECHANISMS["SCRAM-SHA-256"]

_Given = dict[str, dict[ScramMechanism, Credential]]
"""The credentials that a setting defines, by user and mechanism."""
_Claim = tuple[str, ScramMechanism, Credential]
"""A provisional login: the user, and the credential whose password the client has proved to know."""

log = logging.getLogger(__name__)


class ScramUsers:
    """Looks up SCRAM credentials, also while the node starts and does not have the current metadata.

    A starting controller needs its peers to learn what is committed, and they must log in first. So its controller
    listener accepts the node's own login and the users on its disk. Such a login is provisional: its connection ends if
    the cluster turns out to have another password. Raft's connections can rewrite the log, so they need more: the
    node's own login, or that of a user whom another controller names as its own when this node asks it."""

    def __init__(self, config: NodeConfig, controller: Controller) -> None:
        """Read the users in the settings. Raises ConfigError if they are malformed."""
        self._config = config
        self._controller = controller
        self._first = _given(config, "odradek.scram.users")
        self._recovered = _given(config, _RECOVERY)
        if not all(one.password for of_user in self._recovered.values() for one in of_user.values()):
            raise ConfigError(f"{_RECOVERY}: expected password, not saltedpassword")
        if self._recovered and not config.is_controller:
            log.warning("%s counts only on a controller, and this node is none", _RECOVERY)
            self._recovered = {}
        self._own: dict[str, _Given] = {}
        """The user with which this node logs in to other controllers, by controller listener."""
        self._model = Credential(scram.ITERATIONS_MIN, os.urandom(24), b"", os.urandom(32))
        self.has_read_log: Callable[[], bool] = lambda: False
        """Whether the metadata image has all that this node knew to be committed when it stopped."""
        self.is_current = False
        self.needs_peer_users = asyncio.Event()
        """Set when a login makes it necessary to ask the other controllers for their users (`on_peer_user`)."""
        self._peer_users: dict[str, ScramRecord] = {}
        """The users that other controllers have named as their own, until this node has the current metadata."""
        self._has_reminded = False
        self._provisional: dict[asyncio.Transport, _Claim] = {}
        self._writing: asyncio.Task[None] | None = None
        self._failures = RateLimitedLog(log)
        controller.subscribe(self._on_image)

    @property
    def all(self) -> Mapping[str, ScramRecord]:
        return _rows(self._unstored_first) or self._controller.image.scram

    @property
    def _unstored_first(self) -> _Given:
        return {} if self._controller.image.has_had_scram_users else self._first

    @property
    def _must_remind(self) -> bool:
        """Whether to write to the metadata log again that all SCRAM users were deleted. Snapshots of earlier releases
        omit that, so a node that starts from one would accept the initial users again."""
        image = self._controller.image
        return image.has_had_scram_users and not image.scram and not self._has_reminded

    @property
    def are_known(self) -> bool:
        """Whether the node knows the cluster's users, so that a login accepted now is not provisional."""
        return self.is_current and self._controller.image.has_had_scram_users

    def prepare(self, listener: str) -> None:
        """Reads this node's own SCRAM login for a controller listener. Raises ConfigError."""
        config = self._config
        if listener in config.controller_listener_names:
            self._own[listener] = {}
            mechanism = scram.MECHANISMS.get(
                str(config.value(sasl_client.mechanism_setting(config, listener)))
            )
            if mechanism and (own := sasl_client.name_and_password(config, listener, mechanism.name)):
                self._own[listener][own[0]] = {mechanism: replace(mechanism.derive(own[1]), password=own[1])}

    def credential(self, listener: str, user: str, mechanism: ScramMechanism) -> Credential:
        """Returns the credential to check a login against, or a decoy for an unknown user. Raises TryLaterError."""
        if not self.is_current:
            if listener not in self._own or not self.has_read_log():
                raise TryLaterError(STARTING)
            # The node's own login comes first, because the nodes' password may have changed while this one was down.
            if own := self._own[listener].get(user, {}).get(mechanism):
                return own
            self.needs_peer_users.set()
        return self.find(user, mechanism) or self.decoy(user, mechanism)

    def find(self, user: str, mechanism: ScramMechanism) -> Credential | None:
        if credential := self._recovered.get(user, {}).get(mechanism):
            return credential
        if user in self._peer_users and self._peer_users[user].credentials:
            return _credential(self._peer_users[user], mechanism)
        row = self._controller.image.scram.get(user)
        if row is not None:
            return _credential(row, mechanism)
        # The user of another controller may have been created while this one was down.
        first = self._first if self._is_named(user) else self._unstored_first
        return first.get(user, {}).get(mechanism)

    def exists(self, user: str) -> bool:
        return any(self.find(user, mechanism) for mechanism in scram.MECHANISMS.values())

    def own_user_record(self) -> bytes:
        """Encodes the SCRAM user with which this node logs in to controllers, so that one that starts can accept it.

        Only the name is sent until this node has the current users: it may have accepted the other controller with a
        password that is no longer valid."""
        user = next(iter(self._own.get(self._config.controller_listener_names[0], ())), "")
        row = self._controller.image.scram.get(user) if self.are_known else None
        return encode_to_bytes(row or ScramRecord(user=user), 0)

    def on_peer_user(self, record: bytes) -> None:
        """Remembers the user that another controller has named as its own."""
        if not self.is_current:
            row = decode_exactly(ScramRecord, 0, record)
            self._peer_users[row.user] = row

    def is_of_controller(self, listener: str, claim: _Claim) -> bool:
        """Whether a login accepted while this node starts is another controller's, as far as the node can tell yet."""
        user, mechanism, used = claim
        if used is self._own[listener].get(user, {}).get(mechanism):
            return True
        return (self._is_named(user) or user in self._recovered) and self._holds(*claim)

    def _is_named(self, user: str) -> bool:
        return not self.is_current and user in self._peer_users

    def decoy(self, user: str, mechanism: ScramMechanism) -> Credential:
        """Fakes a credential for an unknown user. It derives from a stored one, so all nodes send the same salt."""
        row = next(iter(self.all.values()), None)
        return mechanism.decoy(user, _credential(row) or self._model if row else self._model)

    def watch(self, transport: asyncio.Transport, claim: _Claim) -> None:
        """Closes the connection of a provisional login that turns out to be wrong, even if Raft uses it by then."""
        self._provisional = {one: of for one, of in self._provisional.items() if not one.is_closing()}
        self._provisional[transport] = claim
        self._review()

    def on_current(self) -> None:
        """Rechecks provisional logins, once the node has applied all metadata committed before it started."""
        self.is_current, self._peer_users = True, {}
        self._review()

    async def recover(self, router: Router, audit: Audit, current: Callable[[], Awaitable[None]]) -> None:
        """Stores the passwords of `odradek.scram.recovery.users`, and retries until the cluster has them.

        Raises ConfigError for a password that was set in this way before, and has been replaced since."""
        if not self._recovered:
            return
        notes = self._notes_of_recovery()
        for user, credentials in self._recovered.items():
            for mechanism, credential in credentials.items():
                request = _upsertion(user, mechanism, credential)
                while True:
                    response = await router.send(router.own, request, after(TIMEOUT_MS / 1000))
                    if not (error := response.results[0].error_code):
                        break
                    reason = response.results[0].error_message or ErrorCode(error).name
                    self._failures.warn(
                        _RECOVERY, "the users of %s are not stored yet: %s", _RECOVERY, reason
                    )
                    await asyncio.sleep(_RETRY_S)
                if "change" in audit.events:
                    await run(audit.changes(router.own, request, response))
        if notes:
            note = RestoreMetadataRequest.Note(names=notes, values=["used"] * len(notes))
            noting = RestoreMetadataRequest(migration_notes=[note])
            while error := (await router.send(router.own, noting, after(TIMEOUT_MS / 1000))).error_code:
                self._failures.warn(
                    _RECOVERY, "the use of %s is not noted yet: %s", _RECOVERY, ErrorCode(error).name
                )
                await asyncio.sleep(_RETRY_S)
        await current()
        text = "%s has set the password of %s: remove this setting now"
        log.warning(text, _RECOVERY, ", ".join(self._recovered))
        self._recovered = {}
        self._review()

    def _notes_of_recovery(self) -> list[str]:
        """Returns the names of the notes for the passwords to recover. Raises ConfigError if one is used up."""
        image, notes = self._controller.image, []
        for user, credentials in self._recovered.items():
            for mechanism, credential in credentials.items():
                password = credential.password
                if self._is_own_login(user, password):
                    continue  # it is not temporary, and the controllers may need it again
                salt = f"{image.cluster_id} {user}".encode()
                note = f"recovered {_NOTE_HASH.stretch(password, salt, scram.ITERATIONS_MIN).hex()}"
                valid = _credential(image.scram.get(user, NO_SCRAM_USER), mechanism)
                if note in image.config(*MIGRATION_NOTES) and not (
                    valid and mechanism.matches(password, valid)
                ):
                    raise ConfigError(
                        f"{_RECOVERY} would bring back a password of {user} that has been replaced: remove this"
                        " setting. To recover the user again, give it a new password"
                    )
                notes.append(note)
        return notes

    def _is_own_login(self, user: str, password: str) -> bool:
        own = (one for users in self._own.values() for one in users.get(user, {}).values())
        return any(one.password == password for one in own)

    async def write_initial_users(self) -> None:
        """Writes the users of `odradek.scram.users` to the log, unless it has ever had one. Raises ControllerError."""
        if first := [*_rows(self._unstored_first).values()]:
            await self._controller.run(
                lambda image: ControllerResult([] if image.has_had_scram_users else [*first], None)
            )

    def stop(self) -> None:
        self._first, self._has_reminded = {}, True
        if self._writing is not None:
            self._writing.cancel()

    def _on_image(self, *_: object) -> None:
        self._review()
        is_idle = self._writing is None or self._writing.done()
        if (self._unstored_first or self._must_remind) and self._controller.is_active and is_idle:
            self._writing = asyncio.create_task(self._try_to_write())

    def _review(self) -> None:
        if self._provisional and self.are_known:
            watched, self._provisional, holds = self._provisional, {}, cache(self._holds)
            for transport, claim in watched.items():
                if not transport.is_closing() and not holds(*claim):
                    text = "closing a connection of %r: the cluster does not have the password of its login"
                    self._failures.warn(f"user {claim[0]}", text, claim[0])
                    transport.abort()

    def _holds(self, user: str, mechanism: ScramMechanism, used: Credential) -> bool:
        """Whether a login's credential is still valid. A configured password is rehashed: salts differ by node."""
        valid = self.find(user, mechanism)
        if valid is None or valid == used:
            return valid is not None
        return bool(used.password) and mechanism.matches(used.password, valid)

    async def _try_to_write(self) -> None:
        try:
            await self.write_initial_users()
            if self._must_remind:
                await self._controller.run(lambda _: ControllerResult([NO_SCRAM_USER], None))
                self._has_reminded = True
        except ControllerError as error:
            self._failures.warn("", "the users of odradek.scram.users are not stored yet: %s", error)


def stored(mechanism: ScramMechanism, credential: Credential) -> ScramRecord.Credential:
    return ScramRecord.Credential(
        mechanism=mechanism.number,
        iterations=credential.iterations,
        salt=credential.salt,
        stored_key=credential.stored_key,
        server_key=credential.server_key,
    )


def _upsertion(
    user: str, mechanism: ScramMechanism, credential: Credential
) -> AlterUserScramCredentialsRequest:
    upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
        name=user,
        mechanism=mechanism.number,
        iterations=credential.iterations,
        salt=credential.salt,
        salted_password=mechanism.stretch(credential.password, credential.salt, credential.iterations),
    )
    return AlterUserScramCredentialsRequest(upsertions=[upsertion])


def _given(config: NodeConfig, setting: str) -> _Given:
    users: _Given = {}
    try:
        for (user, mechanism), credential in scram.parse_users(str(config.value(setting) or "")).items():
            users.setdefault(user, {})[mechanism] = credential
    except ValueError as error:
        raise ConfigError(f"{setting}: {error}") from None
    return users


def _rows(users: _Given) -> dict[str, ScramRecord]:
    return {
        user: ScramRecord(user=user, credentials=[stored(*one) for one in credentials.items()])
        for user, credentials in users.items()
    }


def _credential(row: ScramRecord, mechanism: ScramMechanism | None = None) -> Credential | None:
    for one in row.credentials:
        if mechanism is None or one.mechanism == mechanism.number:
            return Credential(one.iterations, bytes(one.salt), bytes(one.stored_key), bytes(one.server_key))
    return None
