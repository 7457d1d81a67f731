"""Looks at the followers' Fetch requests in a `ClusterWorld`."""

from odradek.proto.kafka.messages.fetch import FetchRequest


async def following(cluster, leader=1, followers=2):
    parked = cluster.nodes[leader].fetches.parked_followers._parked
    await cluster.until(lambda: sum(map(len, parked.values())) == followers, ms_per_turn=1)


def asked_by(cluster, follower):
    return [
        message
        for sender, _, message in cluster.requests
        if sender == follower and isinstance(message, FetchRequest)
    ]
