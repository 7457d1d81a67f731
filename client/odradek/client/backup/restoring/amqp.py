"""Chooses the AMQP queues, exchanges, bindings, policies and virtual hosts of a restore, and sends them.

A queue comes back exactly if its topic does. Its group's settings belong to it, also if the group's state is left out:
without them it would skip its messages, and without the queue they would keep clients from declaring its name. The
groups of SQS's queues are handled here too, and their rows in `aws`.

An exchange that already exists keeps its type and arguments, and gains the backup's bindings.

A policy that already exists stays as it is. A restore of chosen queues must not change other queues, so a queue whose
policy the cluster lacks gets a copy of it that matches only its own name. A restore of a whole cluster is refused if a
policy that it adds could cost other queues their messages.

Only a restore of a whole cluster brings back the metadata of virtual hosts, and only for those that have none.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from odradek.client.backup.location.archive import BackupError
from odradek.client.backup.snapshots import group_settings, queue_topics
from odradek.client.filling.calls import Calls
from odradek.client.filling.settings import BROKER, GROUP
from odradek.proto.amqp.names import resource_name
from odradek.v1 import backup_service_pb2 as pb

_ROWS_AT_ONCE: Final = 200
_KINDS: Final = ("vhosts", "policies", "exchanges", "queues", "bindings")
"""In the order of a restore, so that no queue is ever without its policy."""
_DELETING_KEYS: Final = frozenset(
    {"message-ttl", "expires", "max-length", "max-length-bytes", "delivery-limit"}
)
_AUTHORIZATION: Final = "odradek.amqp.authorization"


def _authorization(snapshot: pb.ClusterSnapshot) -> str:
    """Return the cluster's stored rule for AMQP's permissions, or ""."""
    of_cluster = (one.values for one in snapshot.settings if one.resource_type == BROKER and not one.name)
    return next((values.get(_AUTHORIZATION, "") for values in of_cluster), "")


def _drop_authorization(source: pb.ClusterSnapshot) -> None:
    for one in source.settings:
        one.values.pop(_AUTHORIZATION, None)


def _needs_guard(source: pb.ClusterSnapshot) -> bool:
    """Whether the ACLs of a backup were made for release 0.4.0, which has checked each queue behind an exchange."""
    return bool(source.acls) and _authorization(source) != "exchange"


def _stays_open(target: pb.ClusterSnapshot) -> bool:
    """Whether a cluster's exchanges are in use, so that a restore must not stop them."""
    stored = _authorization(target)
    return stored == "exchange" or (not stored and bool(target.amqp.bindings) and not target.acls)


class RestoredAmqp:
    """Takes AMQP's part out of `source`, for the cluster of `target`. Raises BackupError.

    `names` has the only topics to restore, each with its new name, and is empty for a whole cluster."""

    def __init__(
        self, source: pb.ClusterSnapshot, target: pb.ClusterSnapshot, names: Mapping[str, str]
    ) -> None:
        self.rows = pb.AmqpSnapshot()
        self._settings = pb.RestoreSettingsRequest()
        self._target = target.amqp
        self._needs_guard = _needs_guard(source) and target.has_authorizer
        self._stays_open = _stays_open(target)
        # A cluster with ACLs guards the first routes that are restored, unless it has this setting.
        self._must_open = bool(target.acls) and not (target.amqp.bindings or _needs_guard(source))
        if self._stays_open:
            _drop_authorization(source)
        self._policy_notes: list[str] = []
        chosen = names or {one.name: one.name for one in source.topics}
        settings, own, bound = group_settings(source), queue_topics(source), set()
        for queue in source.amqp.queues:
            key = queue.key
            if queue.target_topic:
                if names and names.get(queue.target_topic) != queue.target_topic:
                    continue
            elif key in chosen:
                _rename(queue, chosen[key])
            else:
                continue
            self.rows.queues.append(queue)
            if queue.key == key:  # a copy would get each new message too
                bound.add(key)
        for key in sorted(own & chosen.keys()):
            self._settings.resources.add(resource_type=GROUP, name=chosen[key], values=settings.get(key))
        for key in own & settings.keys():
            settings[key].clear()
        for index, group in reversed(list(enumerate(source.groups))):
            if group.group_id in own and group.group_id in chosen:
                group.group_id = chosen[group.group_id]
            elif group.group_id in own:
                del source.groups[index]
        self._add_routes(source.amqp, bound, is_whole=not names)
        if names:
            self._add_own_policies(source.amqp, not_renamed=bound)
        else:
            self._add_all_policies(source.amqp)
            self.rows.vhosts.extend(source.amqp.vhosts)

    def _add_all_policies(self, saved: pb.AmqpSnapshot) -> None:
        present = {(one.vhost, one.name): _effect_of(one) for one in self._target.policies}
        for policy in saved.policies:
            effect = _effect_of(policy)
            if present.get((policy.vhost, policy.name), effect) != effect:
                self._policy_notes.append(f"the policy {policy.name} exists, and keeps its other definition")
        self._protect_other_queues(one for one in saved.policies if (one.vhost, one.name) not in present)
        self.rows.policies.extend(saved.policies)

    def _protect_other_queues(self, added: Iterable[pb.AmqpPolicySnapshot]) -> None:
        """Refuse a policy that could delete messages of the cluster's own queues, or take the place of their policy.

        Only a node can evaluate a pattern, so each queue of the virtual host counts."""
        restored = {one.key for one in self.rows.queues}
        others = [
            one
            for one in self._target.queues
            if not (one.key in restored or one.target_topic or one.is_auto_delete)
        ]
        for policy in added:
            if policy.apply_to == "exchanges":
                continue
            deletes = not _DELETING_KEYS.isdisjoint(json.loads(policy.definition))
            for queue in others:
                if queue.vhost == policy.vhost and (deletes or queue.policy):
                    raise BackupError(
                        f"the backup's policy {policy.name} could cost the AMQP queue {queue.key}, which is not in"
                        " the backup, its messages: first delete that queue, or set a policy of that name, or restore"
                        " with --topic"
                    )

    def _add_own_policies(self, saved: pb.AmqpSnapshot, not_renamed: set[str]) -> None:
        """Keep the chosen queues from losing their policy, without which they would drop their dead letters."""
        policies = {(one.vhost, one.name): one for one in saved.policies}
        present = {(one.vhost, one.name) for one in self._target.policies}
        for queue in self.rows.queues:
            had = queue.vhost, queue.policy
            if had not in policies or (had in present and queue.key in not_renamed):
                continue
            own = self.rows.policies.add()
            own.CopyFrom(policies[had])
            own.name = f"restored.{queue.key}"
            own.pattern = f"^{re.escape(queue.name)}$"
            if own.apply_to == "all":
                own.apply_to = "queues"
            self._policy_notes.append(
                f"{queue.key} gets its policy {queue.policy} as {own.name}, for itself alone"
            )

    def _add_routes(self, saved: pb.AmqpSnapshot, queues: set[str], *, is_whole: bool) -> None:
        """Add the bindings of the queues, and the exchanges that the cluster lacks on the way there with theirs."""
        bindings = [one for one in saved.bindings if not one.is_to_exchange and one.destination in queues]
        inner = [one for one in saved.bindings if one.is_to_exchange]
        missing = {one.key for one in saved.exchanges} - {one.key for one in self._target.exchanges}
        while not is_whole and (found := missing & {one.source for one in bindings}):
            missing -= found
            bindings += [one for one in inner if one.destination in found]
        self.rows.bindings.extend(bindings + inner if is_whole else bindings)
        sources = {one.source for one in bindings}
        self.rows.exchanges.extend(one for one in saved.exchanges if is_whole or one.key in sources)

    def check(self) -> Iterator[str]:
        """Refuse a queue whose name the cluster uses otherwise, and yield a note for each such exchange."""
        queues = {one.key: one for one in self._target.queues}
        for one in self.rows.queues:
            own = queues.get(one.key, one)
            if (own.target_topic, own.target_group) != (one.target_topic, one.target_group):
                raise BackupError(
                    f"the AMQP queue {one.key} exists, and stands for something else than in the backup:"
                    " delete it with an AMQP client"
                )
        exchanges = {one.key: one for one in self._target.exchanges}
        for exchange in self.rows.exchanges:
            if exchanges.get(exchange.key, exchange) != exchange:
                yield f"the exchange {exchange.key} exists, and keeps its other type, flags or arguments"
        vhosts = {one.name: one for one in self._target.vhosts}
        for vhost in self.rows.vhosts:
            if vhosts.get(vhost.name, vhost) != vhost:
                yield f"the virtual host {vhost.name} keeps its other default queue type, description or tags"
        yield from self._policy_notes
        if self._needs_guard and self.rows.bindings:
            yield self._note_on_guard()

    def _note_on_guard(self) -> str:
        said = "the backup's AMQP publishers needed Write on each bound queue, and here need it only on the exchange"
        command = f"odradek config set cluster {_AUTHORIZATION}"
        if self._stays_open:
            return f"{said}: to stop all exchanges until you have checked the bindings, first run `{command}=queue`"
        return f"{said}: exchanges route nothing until you have checked the bindings and run `{command}=exchange`"

    async def restore(self, calls: Calls) -> None:
        """Call it when the topics exist, and before their restore ends. Raises OdradekError."""
        rows = [(name, one) for name in _KINDS for one in getattr(self.rows, name)]
        if rows and self._must_open:
            await _set_missing_authorization(calls, "exchange")
        elif self._needs_guard and self.rows.bindings and not self._stays_open:
            # The node would take a restored policy with a dead-letter exchange for a route of the cluster's own.
            await _set_missing_authorization(calls, "queue")
        for first in range(0, len(rows), _ROWS_AT_ONCE):
            request = pb.RestoreAmqpRequest()
            for name, one in rows[first : first + _ROWS_AT_ONCE]:
                getattr(request.amqp, name).append(one)
            await calls.send(request)
        if self._settings.resources:
            await calls.send(self._settings)


async def _set_missing_authorization(calls: Calls, value: str) -> None:
    setting = pb.ResourceSettings(resource_type=BROKER, values={_AUTHORIZATION: value})
    await calls.send(pb.RestoreSettingsRequest(resources=[setting]))


def _effect_of(policy: pb.AmqpPolicySnapshot) -> tuple[str, str, int, str]:
    return policy.pattern, policy.apply_to, policy.priority, policy.definition


def _rename(queue: pb.AmqpQueueSnapshot, key: str) -> None:
    if key != queue.key:
        prefix, name = resource_name(queue.vhost, ""), key.partition(".")[2]
        if not name or name.startswith("amq.") or resource_name(queue.vhost, name) != key:
            raise BackupError(f"{queue.key} is an AMQP queue, so its new name must be like {prefix}NAME")
        queue.key, queue.name = key, name
