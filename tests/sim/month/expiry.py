"""Checks that groups, offsets, producers, transactional ids and AMQP queues expire in time, and not before."""

import re
from typing import NamedTuple

from tests.sim.month.rounds import HOUR, LATE, NEVER, in_words

_NAME = re.compile(r"amq\.(?:gen-|rabbitmq\.reply-to\.\d+\.)[\w-]{22}|[a-z]+_\d+")


class Lifetime(NamedTuple):
    kept_until: float
    gone_by: float


class Lifetimes:
    """What the applications expect of everything that they have made, by its kind and key."""

    def __init__(self, month):
        self._month = month
        self._known = {}
        self._found = set()

    def expect(self, kind, key, lasts=NEVER, *, or_longer=0):
        """From now on it exists for `lasts` ms, and at most `or_longer` beyond."""
        now = self._month.now
        self._known[kind, key] = Lifetime(now + lasts - HOUR, now + lasts + or_longer + LATE)

    def overdue(self):
        """The keys of all that must be gone by now."""
        return {key for (_, key), one in self._known.items() if one.gone_by < self._month.now}

    async def check(self, user):
        """Compare with what the cluster lists."""
        month, found = self._month, set()
        await user.client.refresh([])
        for node in month.cluster.nodes:
            groups = (await user.call(node.node_id, "LIST_GROUPS", 5)).groups
            found |= {("group", one.group_id) for one in groups}
            wanted = [
                {"group_id": one.group_id, "topics": None} for one in groups if one.group_type != "share"
            ]
            for one in (
                (await user.call(node.node_id, "OFFSET_FETCH", 8, groups=wanted)).groups if wanted else ()
            ):
                found |= {("offset", (topic.name, one.group_id)) for topic in one.topics}
            states = (await user.call(node.node_id, "LIST_TRANSACTIONS", 0)).transaction_states
            found |= {("transactional id", one.transactional_id) for one in states}
            topics = (await user.call(node.node_id, "METADATA", 12, topics=None)).topics
            names = [one.name for one in topics if one.name.startswith("amqp.")]
            found |= {("AMQP queue", name.removeprefix("amqp.")) for name in names}
        for name in month.topics:
            topics = [{"name": name, "partition_indexes": [0]}]
            response = await user.call((name, 0), "DESCRIBE_PRODUCERS", 0, topics=topics)
            found |= {
                ("producer", (name, one.producer_id))
                for one in response.topics[0].partitions[0].active_producers
            }
        self._compare(found)

    def _compare(self, found):
        month, verdict = self._month, self._month.verdict
        verdict.check(found <= self._known.keys(), "M2 nothing comes back", found - self._known.keys())
        for (kind, key), one in self._known.items():
            if (kind, key) in found:
                verdict.check(
                    month.now < one.gone_by, "M2 what should expire does", kind, key, in_words(one.gone_by)
                )
            elif kind in ("group", "transactional id", "AMQP queue") or (
                kind in ("offset", "producer") and key[0] in month.topics
            ):
                verdict.check(
                    month.now > one.kept_until, "M3 nothing else expires", kind, key, in_words(one.kept_until)
                )
                if (kind, key) in self._found:
                    verdict.count(f"expired {kind}s")
        self._found = found


def names_in(text):
    """The names of `Month.new_name`, and of server-named AMQP queues, in a path, a member id or other text."""
    return _NAME.findall(text)
