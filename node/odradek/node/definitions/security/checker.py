"""Checks the sections `users`, `topic_permissions` and `permissions`.

A name in the file need not mean the same person as here. So a user is never created under a name that has other rights
already, a password is never replaced, and a user who exists gets permissions only if the file has the right password,
or no entry for that user.

An entry that takes an access away is never passed over. A narrower permission replaces the user's ACLs in its virtual
host. Whatever else would have to change, such as a password, makes the entry block. So does a user whose password AMQP
would not ask for.
"""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

from odradek.common import slices
from odradek.common.slices import Steps
from odradek.node.amqp.json_forms import FormError, described, text_of
from odradek.node.amqp.routing import PREDECLARED
from odradek.node.calls.call import CallError, check
from odradek.node.config.listeners import AMQP_LISTENER
from odradek.node.definitions.once import left_so, may_narrow, was_removed
from odradek.node.definitions.plan import (
    UNCHANGED,
    EntryOutcome,
    EntryVerdict,
    FileEntry,
    ImportScope,
    blocking,
    repeated,
    skipped,
    to_create,
    to_update,
)
from odradek.node.definitions.sections import Contents, Section
from odradek.node.definitions.security.grants import Grants, KnownNames, Rights, grants_of
from odradek.node.definitions.security.narrowing import (
    SHOWN_MAX,
    VhostPermission,
    applies_to,
    in_words,
    is_within,
    on_groups,
)
from odradek.node.definitions.security.password_hashes import HashHistory, is_hash_of
from odradek.node.definitions.security.patterns import ALL_NAMES, UntranslatableError, matched_by
from odradek.node.definitions.topology import TopologyChecker
from odradek.node.gateway.admin.users import set_password
from odradek.node.metadata.image import MetadataImage, ResourceType
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authentication.scram import MECHANISMS
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import ANY, CLUSTER_NAME, LITERAL, AclBinding, AclBindingFilter
from odradek.proto.amqp.names import PREFIXES, resource_name
from odradek.proto.kafka.messages.acls import CreateAclsRequest, DeleteAclsRequest

_RESERVED_USERS: Final = {
    "guest": "everybody knows the password of guest, so RabbitMQ admits it only from its own machine",
    "ANONYMOUS": "this name stands for all clients without a login",
    "*": "in an ACL, this name stands for all users",
}
_NO_LOGINS: Final = "this cluster has no logins, so any name and password will do"
_ANY_PASSWORD: Final = (
    "AMQP has no logins here, and would accept any password: turn on logins (docs/secure/authentication.md), or"
    " remove the users from the file"
)
_BY_HAND: Final = "grant what it needs with `odradek acl add`"
_DELETE_BY_HAND: Final = "delete with `odradek acl delete` what it must not have, or remove this entry"
_REMOVE_EMPTY: Final = "remove the empty field from this entry, so that it leaves the password alone"
_UNTRANSLATABLE: Final = "ACLs have only names and prefixes, as in ^shop\\. or ^(a|b)$"
_NO_TAGS: Final = "tags have no effect: to let it watch queues, allow Describe with `odradek acl add`"
_EVERYONE: Final = "User:*"
_EVERY_ACL: Final = AclBindingFilter(ANY, ANY, None, None, None, ANY, ANY)
_PASSWORD_LENGTH_MAX: Final = 4096

log = logging.getLogger(__name__)


class SecurityChecker:
    """Compares a file's users, topic permissions and permissions with the cluster's, in this order."""

    def __init__(self, scope: ImportScope, contents: Contents, topology: TopologyChecker) -> None:
        self._scope = scope
        self._node = scope.node
        self._contents = contents
        self._topology = topology
        self._is_surveyed = False
        self._known: dict[str, KnownNames] = {}
        self._names_by_key: dict[str, str] = {}
        self._foreign_names: list[str] = []
        """The topics, and the groups with settings, that have the name of an AMQP queue and are none."""
        self._held: defaultdict[str, set[AclBinding]] = defaultdict(set)
        """The ACLs of each principal."""
        self._vhosts: set[str] = set()
        self._open_vhosts: defaultdict[str, set[str]] = defaultdict(set)
        """Where each user may do everything."""
        self._granted_vhosts: defaultdict[str, set[str]] = defaultdict(set)
        self._first_users: dict[str, FileEntry] = {}
        self._first_permissions: dict[tuple[str, str], FileEntry] = {}
        self._trusted: set[str] = set()
        """The users of the file who may get its permissions."""
        self._narrowed: set[tuple[str, str]] = set()
        """The users and virtual hosts that have a topic permission."""

    # -- users

    async def check_user(self, entry: FileEntry) -> EntryVerdict:
        name = text_of(entry.fields, "name")
        if not (name and name.isprintable()):
            raise FormError("'name' is empty, or has a character that cannot be printed")
        first = self._first_users.setdefault(name, entry)
        if first is not entry:
            return repeated(first.place, is_same=first.fields == entry.fields)
        password, password_hash = _password_of(entry), _hash_of(entry)
        if self._is_left_open(name, password, password_hash):
            return blocking(_ANY_PASSWORD)
        if reason := self._why_no_user(name):
            return skipped(reason)
        await self._begin("AlterUserScramCredentials")
        if password_hash and not password:
            return await self._check_hashed_user(entry, name, password_hash)
        return await self._check_named_user(entry, name, password)

    def _is_left_open(self, name: str, password: str, password_hash: str) -> bool:
        """Whether anybody could connect in place of a user, whom RabbitMQ would ask for a secret."""
        is_usual_guest = name == "guest" and (password == "guest" or is_hash_of(password_hash, "guest"))
        if is_usual_guest or self._scope.options.vhost is not None:
            return False
        config = self._node.config
        if self._node.authenticator.listeners and not config.amqp_listener:
            return False
        security = config.security_of(AMQP_LISTENER)
        return not (security.uses_sasl if password or password_hash else security.authenticates_clients)

    async def _check_hashed_user(self, entry: FileEntry, name: str, password_hash: str) -> EntryVerdict:
        history = HashHistory(self._scope, name, password_hash)
        listeners = self._node.authenticator.listeners.values()
        in_settings = [one.passwords[name] for one in listeners if name in one.passwords]
        is_current = bool(in_settings) and all(is_hash_of(password_hash, one) for one in in_settings)
        if self._exists(name) and history.has_outdated_password and not is_current:
            await history.note_refusal()
            how = "in the nodes' JAAS entry" if in_settings else f"with `odradek user set {name}`"
            return blocking(
                "its password_hash differs from the last import's, and the old password would stay valid: set the new"
                f" one {how}, and load the file again"
            )
        verdict = await self._check_named_user(entry, name, "")
        assert verdict.change is None, verdict
        change = history.acceptance()
        if change is None or verdict.outcome is EntryOutcome.BLOCKING:
            return verdict
        return verdict._replace(change=change)

    async def _check_named_user(self, entry: FileEntry, name: str, password: str) -> EntryVerdict:
        if self._exists(name):
            return await self._compare_user(entry, name, password)
        if was_removed(self._scope, Section.USERS, entry):
            return left_so("it was deleted after an earlier start")
        if reason := self._why_name_gives_more(name):
            return skipped(f"{reason}: create it yourself with `odradek user set`")
        if not password:
            return self._without_password(entry, name)
        self._trusted.add(name)
        note = _NO_TAGS if entry.fields.get("tags") else ""
        return to_create(partial(self._create_user, name, password), note)

    def _why_no_user(self, name: str) -> str | None:
        if self._scope.options.vhost is not None:
            return "the import of one virtual host loads no users and permissions"
        if not self._node.authenticator.listeners and not self._node.access.is_enabled:
            return _NO_LOGINS
        if name in _RESERVED_USERS:
            return f"{_RESERVED_USERS[name]}: give your programs another user"
        return None

    def _exists(self, name: str) -> bool:
        authenticator = self._node.authenticator
        is_in_settings = any(name in one.passwords for one in authenticator.listeners.values())
        return is_in_settings or authenticator.users.exists(name)

    async def _compare_user(self, entry: FileEntry, name: str, password: str) -> EntryVerdict:
        if password and not await self._has_password(name, password):
            return self._scope.keeps_access(
                "it exists with another password, which stays: change it with `odradek user set`, or remove this entry"
            )
        if _clears_password(entry):
            return self._scope.keeps_access(
                f"the file empties its password, which stays: run `odradek user delete`, or {_REMOVE_EMPTY}"
            )
        if password:
            self._trusted.add(name)
        if _denies_administration(entry) and self._is_administrator(name):
            return self._scope.keeps_access(
                "it lacks the tag administrator, and may still change users and ACLs: take it out of super.users and"
                " delete its ACLs on the cluster, or give it the tag"
            )._replace(is_settled=bool(password))
        if not password:
            return skipped("it exists, and the file has no password that shows it to be the same user")
        return UNCHANGED

    def _is_administrator(self, name: str) -> bool:
        return self._is_closed_by_default() and self._may(
            name, Operation.ALTER, Resource.CLUSTER, CLUSTER_NAME
        )

    def _may(self, user: str, operation: Operation, resource: Resource, name: str) -> bool:
        """Whether a user may do something from any host."""
        client = replace(self._scope.context, principal=f"User:{user}", client_host="", is_node=False)
        return self._node.access.allows(client, operation, resource, name)

    async def _has_password(self, name: str, password: str) -> bool:
        authenticator = self._node.authenticator
        if any(one.passwords.get(name) == password for one in authenticator.listeners.values()):
            return True
        for mechanism in MECHANISMS.values():
            if credential := authenticator.users.find(name, mechanism):
                return await asyncio.to_thread(mechanism.matches, password, credential)
        return False

    def _why_name_gives_more(self, name: str) -> str | None:
        """Say why a new user of this name would have rights that the file does not give it."""
        principal = f"User:{name}"
        is_at_start = self._scope.options.is_at_start
        is_unrestricted = bool(self._vhosts) and self._open_vhosts[name] >= self._vhosts
        if not self._node.authenticator.listeners:
            return "no listener of this node takes passwords"
        # At a start, the same operator has written both the settings and the file.
        if principal in self._node.access.authorizer.super_users and not (is_at_start and is_unrestricted):
            return "super.users has this name, so the user could do everything"
        if not self._is_closed_by_default() and not is_unrestricted:
            return "the file restricts this user, and in this cluster a user without ACLs may do everything"
        if is_at_start and self._held[principal]:
            return "this name has ACLs and no password, so the user may have been deleted"
        prefixes = tuple(resource_name(vhost, "") for vhost in self._granted_vhosts[name])
        if any(not acl.name.startswith(prefixes) for acl in self._held[principal]):
            return "this name has ACLs outside the virtual hosts that the file gives it"
        return None

    def _is_closed_by_default(self) -> bool:
        return self._node.access.is_enabled and not self._node.config.value("allow.everyone.if.no.acl.found")

    def _without_password(self, entry: FileEntry, name: str) -> EntryVerdict:
        if not self._has_outside_names():
            self._trusted.add(name)
        if _clears_password(entry):
            return skipped(f"its password is empty: run `odradek user set {name}`, and {_REMOVE_EMPTY}")
        return skipped(
            "the file has no password, or only its hash, from which no SCRAM user can be made:"
            f" run `odradek user set {name}`"
        )

    def _has_outside_names(self) -> bool:
        """Whether a token or a certificate could give somebody a name that the cluster does not know."""
        has_tokens = any(one.bearer for one in self._node.authenticator.listeners.values())
        return has_tokens or self._node.config.is_set("ssl.principal.mapping.rules")

    async def _create_user(self, name: str, password: str) -> None:
        await set_password(self._scope.new_call(), name, password)

    # -- permissions

    async def check_topic_permission(self, entry: FileEntry) -> EntryVerdict:
        user = text_of(entry.fields, "user")
        if _allows_all(entry, "write") and _allows_all(entry, "read"):
            return EntryVerdict(EntryOutcome.UNCHANGED, "it allows all routing keys")
        vhost = self._scope.vhost_of(entry)
        self._narrowed.add((user, vhost))
        advice = "ACLs cannot restrict routing keys: give the user an exchange of its own"
        if self._why_no_user(user):
            return skipped(advice)
        await self._begin("CreateAcls")
        key = resource_name(vhost, str(entry.fields.get("exchange") or ""))
        for field, operation in ("write", Operation.WRITE), ("read", Operation.READ):
            has_right = self._is_in_use(user) and self._may(user, operation, Resource.TOPIC, key)
            if has_right and not _allows_all(entry, field):
                return self._scope.keeps_access(
                    f"the user may {field} '{key}' with any routing key. {advice}. Then {_DELETE_BY_HAND}"
                )
        return skipped(advice)

    def _is_in_use(self, user: str) -> bool:
        """Whether somebody has this name, also by a token or a certificate."""
        return self._exists(user) or bool(self._held[f"User:{user}"])

    async def check_permission(self, entry: FileEntry) -> EntryVerdict:
        user = text_of(entry.fields, "user")
        vhost = self._scope.vhost_of(entry)
        patterns = {field: _pattern_of(entry, field) for field in Rights._fields}
        first = self._first_permissions.setdefault((user, vhost), entry)
        if first is not entry:
            return repeated(first.place, is_same=first.fields == entry.fields)
        if reason := self._why_no_user(user):
            return skipped(reason)
        is_restricted = not all(_allows_all(entry, field) for field in Rights._fields)
        if reason := self._why_no_acls():
            return await self._without_acls(user, reason) if is_restricted else skipped(reason)
        await self._begin("CreateAcls")
        is_super_user = f"User:{user}" in self._node.access.authorizer.super_users
        if is_restricted and is_super_user and self._is_in_use(user):
            return self._scope.keeps_access(
                "the user may do everything: take it out of super.users, or remove this entry"
            )
        return self._compare_acls(entry, user, vhost, patterns)

    async def _without_acls(self, user: str, reason: str) -> EntryVerdict:
        """Return the verdict on a restriction in a cluster whose users need no ACLs."""
        await self._begin("CreateAcls")
        if self._exists(user):
            return self._scope.keeps_access(
                f"the user exists, and cannot be restricted: {reason}. Or remove this entry"
            )
        return skipped(reason)

    def _why_no_acls(self) -> str | None:
        if not self._node.access.is_enabled:
            return "this cluster has no ACLs: set authorizer.class.name"
        if not self._is_closed_by_default():
            return (
                "with allow.everyone.if.no.acl.found, the first ACL on a name would lock all other users out"
            )
        return None

    def _compare_acls(
        self, entry: FileEntry, user: str, vhost: str, patterns: Mapping[str, str]
    ) -> EntryVerdict:
        permission = VhostPermission(vhost, patterns, self._known_in(vhost), self._names_by_key)
        grants = self._translate(user, vhost, patterns)
        held = self._held[f"User:{user}"]
        excess = self._excess(permission, held, grants.acls if grants else [])
        if grants is None:
            if excess:
                return self._keeps(excess, _UNTRANSLATABLE)
            return skipped(f"{_UNTRANSLATABLE}: {_BY_HAND}")
        missing = [acl for acl in grants.acls if acl not in held]
        refusal = self._refusal_of(entry, user, missing)
        of_everyone = self._excess(permission, self._held[_EVERYONE], grants.acls)
        if excess and of_everyone:
            return self._keeps(of_everyone, "these are for all users")
        if excess:
            return self._narrow(entry, permission, excess, grants, refusal)
        verdict = self._extend(grants, missing, refusal)
        on_queues = sorted(filter(permission.is_only_for_default_exchange, held))
        if on_queues and permission.may_read_an_exchange():
            return self._may_bind(on_queues)
        if on_queues:
            note = f"the user keeps {in_words(on_queues)}, since it may write to amq.default"
            verdict = verdict.with_note(note)
        return verdict.with_note(f"all users have {in_words(of_everyone)}") if of_everyone else verdict

    def _may_bind(self, on_queues: Sequence[AclBinding]) -> EntryVerdict:
        """Return the verdict on ACLs for publishing to queues, with which the user could also bind those."""
        note = (
            f"the user has {in_words(on_queues)}, and that allows binding these queues, unlike amq.default:"
            f" add them to 'write', or {_DELETE_BY_HAND}"
        )
        return self._scope.keeps_access(note)._replace(is_settled=True)

    def _translate(self, user: str, vhost: str, patterns: Mapping[str, str]) -> Grants | None:
        try:
            matched = {field: matched_by(pattern) for field, pattern in patterns.items()}
        except UntranslatableError:
            return None
        rights = Rights(**{field: one.names for field, one in matched.items()})
        grants = grants_of(user, vhost, rights, self._known_in(vhost))
        notes = [
            f"'{field}' counts only from the start of a name, and its dots only as dots"
            for field, one in matched.items()
            if not one.is_exact
        ]
        return Grants(grants.acls, notes + grants.notes)

    def _extend(
        self, grants: Grants, missing: list[AclBinding], refusal: EntryVerdict | None
    ) -> EntryVerdict:
        if grants.acls and not missing:
            return UNCHANGED
        if refusal:
            return refusal
        note = "; ".join(grants.notes)
        if not missing:
            return skipped(note) if note else UNCHANGED
        return to_create(partial(self._create_acls, missing), note)

    def _excess(
        self, permission: VhostPermission, held: set[AclBinding], granted: Sequence[AclBinding]
    ) -> list[AclBinding]:
        wider = filter(permission.is_exceeded_by, held.difference(granted))
        return sorted(
            acl for acl in wider if not is_within(acl, granted) and not self._is_on_foreign_name(acl)
        )

    def _is_on_foreign_name(self, acl: AclBinding) -> bool:
        return acl.pattern_type == LITERAL and acl.name in self._foreign_names

    def _foreign_name_under(self, rules: Sequence[AclBinding]) -> str | None:
        return next(
            (name for name in self._foreign_names if any(applies_to(acl, name) for acl in rules)), None
        )

    def _keeps(self, excess: Sequence[AclBinding], reason: str) -> EntryVerdict:
        note = f"the user would keep {in_words(excess)}, because {reason}: {_DELETE_BY_HAND}"
        return self._scope.keeps_access(note)._replace(is_settled=True)

    def _narrow(
        self,
        entry: FileEntry,
        permission: VhostPermission,
        excess: list[AclBinding],
        grants: Grants,
        refusal: EntryVerdict | None,
    ) -> EntryVerdict:
        """Replace a user's ACLs. With a `refusal` of new ones, it gets only parts of those that it loses."""
        if by_hand := [acl for acl in excess if not permission.could_have_made(acl)]:
            return self._keeps(by_hand, "an import deletes only such ACLs as it makes")
        held = self._held[excess[0].principal]
        own = sorted(acl for acl in held.difference(grants.acls) if not self._is_on_foreign_name(acl))
        lost = permission.outdated(own, grants.acls)
        if name := self._foreign_name_under(lost):
            return self._keeps(excess, f"its ACLs also cover '{name}', which is no AMQP queue")
        if not may_narrow(self._scope, entry):
            return left_so(f"the user also has {in_words(excess)}")._replace(is_unmet=True)
        lost += [acl for acl in on_groups(lost) if acl in held]
        missing = [acl for acl in grants.acls if acl not in held]
        gained = [acl for acl in missing if not refusal or is_within(acl, lost)]
        notes = [f"it deletes {in_words(lost)}", *grants.notes]
        if refusal and gained != missing:
            notes.append(f"it gives no further rights: {refusal.note}")
        return to_update(partial(self._replace_acls, lost, gained), "; ".join(notes))

    def _refusal_of(self, entry: FileEntry, user: str, missing: list[AclBinding]) -> EntryVerdict | None:
        """Return the verdict on an entry that must give its user no new ACLs."""
        if (user, self._scope.vhost_of(entry)) in self._narrowed:
            return skipped(f"a topic permission restricts the user, and ACLs cannot: {_BY_HAND}")
        if user in self._first_users and user not in self._trusted:
            return skipped(
                "its user is skipped. If the user here is the same one, remove it from 'users' and import again"
            )
        if user not in self._first_users and not self._exists(user):
            return skipped(
                "neither the file nor the cluster has its user: run `odradek user set`, and import again"
            )
        if self._scope.options.is_at_start and self._held[f"User:{user}"]:
            return left_so("the user has other ACLs")
        if was_removed(self._scope, Section.PERMISSIONS, entry):
            return left_so("the user's ACLs were removed after an earlier start")
        if name := self._foreign_name_under(missing):
            return skipped(f"its ACLs would cover '{name}', which is no AMQP queue: {_BY_HAND}")
        return None

    async def _replace_acls(self, lost: Sequence[AclBinding], gained: Sequence[AclBinding]) -> None:
        """Add first, so that the user's programs never lack a right that stays."""
        if gained:
            await self._create_acls(gained)
        filters = [
            DeleteAclsRequest.DeleteAclsFilter(
                resource_type_filter=acl.resource_type,
                resource_name_filter=acl.name,
                pattern_type_filter=acl.pattern_type,
                principal_filter=acl.principal,
                host_filter=acl.host,
                operation=acl.operation,
                permission_type=acl.permission_type,
            )
            for acl in lost
        ]
        response = await self._scope.new_call().send(DeleteAclsRequest(filters=filters))
        for result in response.filter_results:
            check(result.error_code, result.error_message)
        for first in range(0, len(lost), SHOWN_MAX):
            some = in_words(lost[first : first + SHOWN_MAX])
            log.warning("a definitions file has taken from %s: %s", lost[0].principal, some)

    async def _create_acls(self, missing: Iterable[AclBinding]) -> None:
        creations = [
            CreateAclsRequest.AclCreation(
                resource_type=acl.resource_type,
                resource_name=acl.name,
                resource_pattern_type=acl.pattern_type,
                principal=acl.principal,
                host=acl.host,
                operation=acl.operation,
                permission_type=acl.permission_type,
            )
            for acl in missing
        ]
        response = await self._scope.new_call().send(CreateAclsRequest(creations=creations))
        for result in response.results:
            check(result.error_code, result.error_message)

    # -- what the cluster and the file have

    async def _begin(self, method: str) -> None:
        """Refuse a caller who may not change users and ACLs, before a verdict tells it anything about them."""
        if denial := self._node.access.refusal(
            self._scope.context, method, Operation.ALTER, Resource.CLUSTER
        ):
            raise CallError(*denial)
        if not self._is_surveyed:
            await slices.run(self._survey_cluster())
            await slices.run(self._survey_file())
            self._is_surveyed = True

    def _survey_cluster(self) -> Steps[None]:
        image = self._scope.image
        for acl in (yield from acls.find(image, _EVERY_ACL)):
            self._held[acl.principal].add(acl)
            yield
        self._foreign_names = yield from _foreign_names(image)
        for queues in (image.declared_queues, self._topology.new_queues):
            for queue in queues.values():
                if queue.sqs is None:
                    self._known_in(queue.vhost).queues.append(queue.name)
                    self._names_by_key[queue.key] = queue.name
                yield
        for exchanges in (image.amqp_exchanges, self._topology.new_exchanges):
            for exchange in exchanges.values():
                if not exchange.is_internal:
                    self._known_in(exchange.vhost).exchanges.append(exchange.name)
                    self._names_by_key[exchange.key] = exchange.name
                yield
        for vhost, known in self._known.items():
            queue_names = yield from slices.in_order(known.queues)
            exchange_names = yield from slices.in_order(known.exchanges)
            self._known[vhost] = KnownNames(queue_names, exchange_names)

    def _known_in(self, vhost: str) -> KnownNames:
        if vhost not in self._known:
            self._known[vhost] = KnownNames(queues=[], exchanges=sorted(filter(None, PREDECLARED)))
        return self._known[vhost]

    def _survey_file(self) -> Steps[None]:
        self._vhosts.update(self._known)
        for entry in self._contents.entries[Section.PERMISSIONS]:
            yield
            try:
                user = text_of(entry.fields, "user")
                vhost = self._scope.vhost_of(entry)
            except FormError:
                continue  # the entry's own check reports that
            self._vhosts.add(vhost)
            self._granted_vhosts[user].add(vhost)
            if all(_allows_all(entry, field) for field in Rights._fields):
                self._open_vhosts[user].add(vhost)
        for entry in self._contents.entries[Section.TOPIC_PERMISSIONS]:
            if not (_allows_all(entry, "write") and _allows_all(entry, "read")):
                self._open_vhosts.pop(str(entry.fields.get("user")), None)
            yield


def _foreign_names(image: MetadataImage) -> Steps[list[str]]:
    names = yield from slices.collect(image.topics_by_name)
    for kind, name in image.configs:
        if kind == ResourceType.GROUP:
            names.append(name)
        yield
    foreign = []
    for name in names:
        if name.startswith(PREFIXES) and name not in image.declared_queues:
            foreign.append(name)
        yield
    return foreign


def _password_of(entry: FileEntry) -> str:
    """No error shows the value."""
    password = entry.fields.get("password")
    if password is None:
        return ""
    if not isinstance(password, str) or len(password) > _PASSWORD_LENGTH_MAX or not password.isprintable():
        raise FormError(
            f"'password' must be a text in quotes, of one line and up to {_PASSWORD_LENGTH_MAX} characters"
        )
    return password


def _hash_of(entry: FileEntry) -> str:
    """No error shows the value."""
    password_hash = entry.fields.get("password_hash") or ""
    if not isinstance(password_hash, str):
        raise FormError("'password_hash' must be a text in quotes")
    return password_hash


def _clears_password(entry: FileEntry) -> bool:
    """RabbitMQ keeps the password of an entry with neither field."""
    given = [entry.fields[field] for field in ("password", "password_hash") if field in entry.fields]
    return bool(given) and not any(given)


def _denies_administration(entry: FileEntry) -> bool:
    """Tags are a list, or a text with commas."""
    return "tags" in entry.fields and "administrator" not in str(entry.fields["tags"])


def _pattern_of(entry: FileEntry, field: str) -> str:
    pattern = entry.fields.get(field)
    if not isinstance(pattern, str):
        raise FormError(f"'{field}' must be a regular expression in quotes, not {described(pattern)}")
    return pattern


def _allows_all(entry: FileEntry, field: str) -> bool:
    try:
        return ALL_NAMES in matched_by(_pattern_of(entry, field)).names
    except (FormError, UntranslatableError):
        return False
