"""Decides what a client may do to SQS's queues and SNS's topics, by the cluster's ACLs.

The ACLs are those of AMQP. A queue is the topic and the group `sqs.NAME`, and an SNS topic counts as the topic
`sns.NAME`. docs/reference/permissions.md has the table. The attribute `Policy` plays no part (`policies`).

Each `require_` function takes names, raises AwsError, and writes its decision to the audit log. An action calls it
*before* it looks a name up, so that a refusal is the same whether or not the queue or topic exists.

A subscription, a dead-letter queue and a move are checked when a client makes them, as AMQP's bindings are. So a
publisher needs no permission on the subscribed queues, and one team can subscribe its queue to another's topic without
stopping that team's publishers. A move task also needs its client's permissions while it runs (`queues/moves/routes`).
A subscription delivers only while its subscriber or an owner of its queue may read the topic (`why_no_copies`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.node.aws.call import AwsCall
from odradek.node.aws.errors import ACCESS_DENIED, AwsError, AwsErrorType
from odradek.node.calls.call import CallPorts
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.sns_tables import SnsSubscriptionRecord, unpack
from odradek.node.requests.api import Operation, Resource
from odradek.node.security.authorization.access import Access
from odradek.proto.aws.names import QUEUE_PREFIX, TOPIC_PREFIX, queue_key, topic_key

_ANONYMOUS: Final = "User:ANONYMOUS"
_SNS_DENIED: Final = AwsErrorType("AuthorizationErrorException", "AuthorizationError", 403)
_OF_SUBSCRIPTIONS: Final = ("Subscribe", "SetSubscriptionAttributes", "Unsubscribe")
"""The actions of SNS that need a permission on a queue."""

# -- queues


def require_to_create_queue(call: AwsCall, queue: str) -> None:
    """Repeating a creation changes nothing, so a client that may only describe the queue can do it."""
    key = queue_key(queue)
    is_repeated = key in call.ports.image().declared_queues and may_describe_queue(call, queue)
    _require(call, Operation.DESCRIBE if is_repeated else Operation.CREATE, key)


def require_to_describe_queue(call: AwsCall, queue: str) -> None:
    """For a queue's URL, attributes, tags, dead-letter sources and move tasks."""
    _require(call, Operation.DESCRIBE, queue_key(queue))


def may_describe_queue(call: AwsCall, queue: str) -> bool:
    """Whether a listing may show the queue."""
    return _allows(call, Operation.DESCRIBE, queue_key(queue))


def require_to_send(call: AwsCall, queue: str) -> None:
    _require(call, Operation.WRITE, queue_key(queue))


def require_to_receive(call: AwsCall, queue: str) -> None:
    """For receiving and deleting messages, and for changing their visibility."""
    key = queue_key(queue)
    _require(call, Operation.READ, key)
    _require(call, Operation.READ, key, Resource.GROUP)


def require_to_purge(call: AwsCall, queue: str) -> None:
    """A client that may receive could delete all messages one by one."""
    require_to_receive(call, queue)


def require_to_configure_queue(call: AwsCall, queue: str) -> None:
    """For changing a queue's attributes, tags and `Policy`."""
    _require_to_configure(call, queue_key(queue))


def require_to_delete_queue(call: AwsCall, queue: str) -> None:
    _require(call, Operation.DELETE, queue_key(queue))


def require_to_name_dead_letter_queue(call: AwsCall, dead_letter_queue: str) -> None:
    """For the redrive policy of a new queue, or of a subscription."""
    require_to_send(call, dead_letter_queue)


def require_to_redirect_dead_letters(call: AwsCall, queue: str, dead_letter_queue: str) -> None:
    """For the redrive policy of a queue that exists. It leads messages out of the queue, so it is like reading them."""
    require_to_move(call, queue, [dead_letter_queue])


def require_to_move(call: AwsCall, source: str, destinations: Iterable[str] = ()) -> None:
    """For starting a move task, with the queue that the client names as its destination, and for cancelling one."""
    require_to_receive(call, source)
    for destination in destinations:
        require_to_send(call, destination)


def require_to_move_back(call: AwsCall, origins: Iterable[str]) -> None:
    """For a move task that returns dead letters to their queues. An error names none that the client may not see."""
    for origin in origins:
        try:
            require_to_send(call, origin)
        except AwsError:
            if may_describe_queue(call, origin):
                raise
            lack = f"{call.context.principal} lacks WRITE on a source of this dead-letter queue"
            raise AwsError(ACCESS_DENIED, f"Authorization failed: {lack}") from None


# -- topics


def require_to_create_topic(call: AwsCall, topic: str, *, exists: bool) -> None:
    """Repeating a creation changes nothing, so a client that may only describe the topic can do it."""
    is_repeated = exists and may_describe_topic(call, topic)
    _require(call, Operation.DESCRIBE if is_repeated else Operation.CREATE, topic_key(topic))


def require_to_describe_topic(call: AwsCall, topic: str) -> None:
    """For a topic's attributes, tags and subscriptions, and for the attributes of those."""
    _require(call, Operation.DESCRIBE, topic_key(topic))


def may_describe_topic(call: AwsCall, topic: str) -> bool:
    """Whether a listing may show the topic and its subscriptions."""
    return _allows(call, Operation.DESCRIBE, topic_key(topic))


def require_to_configure_topic(call: AwsCall, topic: str) -> None:
    """For changing a topic's attributes, tags and `Policy`."""
    _require_to_configure(call, topic_key(topic))


def require_to_delete_topic(call: AwsCall, topic: str) -> None:
    _require(call, Operation.DELETE, topic_key(topic))


def require_to_publish(call: AwsCall, topic: str) -> None:
    """This is all that a publisher needs. Its copies may reach every subscribed queue."""
    _require(call, Operation.WRITE, topic_key(topic))


def require_to_subscribe(call: AwsCall, topic: str, queue: str) -> None:
    """For making a subscription, and for changing its attributes."""
    _require(call, Operation.READ, topic_key(topic))
    require_to_send(call, queue)


def require_to_unsubscribe(call: AwsCall, topic: str, queue: str) -> None:
    """A subscription can outlive its subscriber, so a client that may delete the topic can end it too."""
    if _allows(call, Operation.DELETE, topic_key(topic)):
        require_to_delete_topic(call, topic)
    else:
        require_to_subscribe(call, topic, queue)


def accountable_principal(call: AwsCall) -> str:
    """Return the principal to store as a subscriber or as a queue's creator, for `why_no_copies`.

    An open cluster stores none. Or else, once it is secured, all its subscriptions would drop their messages."""
    is_open = call.context.principal == _ANONYMOUS and not call.ports.access.is_enabled
    return "" if is_open else call.context.principal


def why_no_copies(ports: CallPorts, subscription: SnsSubscriptionRecord, queue: str) -> str:
    """Return why a subscription may not write to its queue or its dead-letter queue now, or an empty text."""
    access = ports.access
    if not access.is_enabled:
        return ""
    return (
        why_subscriber_is_refused(access, subscription, queue)
        or why_creator_is_refused(access, subscription, queue)
        or _why_nobody_may_read(ports, subscription, queue)
    )


def _why_nobody_may_read(ports: CallPorts, subscription: SnsSubscriptionRecord, queue: str) -> str:
    """An owner of the queue can stand in for the subscriber, so that an administrator who leaves stops nothing."""
    access = ports.access
    topic = topic_key(subscription.topic)
    subscriber = subscription.principal or subscription.subscriber
    if not subscriber and subscription.client_host == ports.router.own.client_host:
        return ""  # a node has made it from its definitions file
    subscriber = subscriber or _ANONYMOUS
    if _user_may(access, subscriber, subscription.client_host, Operation.READ, topic):
        return ""
    row = access.image().declared_queues.get(queue_key(queue))
    if row is None:
        return ""
    owners = _owners_of(access, row, subscriber)
    if not owners and not row.principal:
        return ""  # no user has created the queue, and only super users can receive from it
    if any(_user_may(access, *owner, Operation.READ, topic) for owner in owners):
        return ""
    return f"Neither its subscriber {subscriber} nor an owner of the queue has Read on the topic '{topic}'."


def _owners_of(access: Access, queue: DeclaredQueueRecord, subscriber: str) -> list[tuple[str, str]]:
    """Return the principals and hosts that may read a queue, and its creator if that still has a permission on it.

    Those who may read every queue count only if there are no others, and the subscriber comes first among them. Or else
    any administrator would keep all subscriptions going."""
    users = list(access.authorizer.permitted_clients(Operation.READ, Resource.TOPIC, queue.key))
    creator = queue.principal, queue.client_host
    if queue.principal and access.authorizer.operations(*creator, Resource.TOPIC, queue.key):
        users.append(creator)
    of_this_queue = [one for one in users if not _user_may(access, *one, Operation.READ, QUEUE_PREFIX)]
    return of_this_queue or [one for one in users if one[0] == subscriber] or users


def why_subscriber_is_refused(access: Access, subscription: SnsSubscriptionRecord, queue: str) -> str:
    """A subscription that ACLs have not permitted yet needs a subscriber who could make it now."""
    user = subscription.principal
    if not user:
        return ""
    topic = topic_key(subscription.topic)
    key = queue_key(queue)
    if not _user_may(access, user, subscription.client_host, Operation.READ, topic):
        return f"Its subscriber {user} lacks Read on the topic '{topic}'."
    if not _user_may(access, user, subscription.client_host, Operation.WRITE, key):
        return f"Its subscriber {user} lacks Write on the topic '{key}'."
    return ""


def why_creator_is_refused(access: Access, subscription: SnsSubscriptionRecord, queue: str) -> str:
    """Another user who has created the queue since needs Read on the topic, as the subscriber has not chosen it."""
    row = access.image().declared_queues.get(queue_key(queue))
    # A queue has no creator if it is from an open cluster, or from a node's definitions.
    if row is None or row.principal in ("", unpack(subscription.known_creators).get(queue)):
        return ""
    topic = topic_key(subscription.topic)
    if _user_may(access, row.principal, row.client_host, Operation.READ, topic):
        return ""
    return f"{row.principal} has created the queue since, and lacks Read on the topic '{topic}'."


def _user_may(access: Access, principal: str, host: str, operation: Operation, key: str) -> bool:
    return bool(access.authorizer.operations(principal, host, Resource.TOPIC, key) >> operation & 1)


def _require_to_configure(call: AwsCall, key: str) -> None:
    _require(call, Operation.ALTER_CONFIGS, key)
    # AlterConfigs alone does not imply Describe, and the answer tells whether the name exists.
    _require(call, Operation.DESCRIBE, key)


def _allows(call: AwsCall, operation: Operation, key: str) -> bool:
    return call.ports.access.allows(call.context, operation, Resource.TOPIC, key)


def _require(call: AwsCall, operation: Operation, key: str, resource: Resource = Resource.TOPIC) -> None:
    if denial := call.ports.access.refusal(call.context, call.action, operation, resource, key):
        is_of_sns = key.startswith(TOPIC_PREFIX) or call.action in _OF_SUBSCRIPTIONS
        raise AwsError(_SNS_DENIED if is_of_sns else ACCESS_DENIED, f"{denial.message}, '{key}'")
