from tests.unit.node.api.kafka.handlers.responses import error, pick


async def move(kafka, *replicas, **more):
    partitions = [{"partition_index": index, "replicas": wanted} for index, wanted in enumerate(replicas)]
    return await kafka.ask(
        "ALTER_PARTITION_REASSIGNMENTS", topics=[{"name": "t", "partitions": partitions}], **more
    )


async def elect(kafka, kind, partitions):
    topics = partitions and [{"topic": "t", "partitions": partitions}]
    response = await kafka.ask("ELECT_LEADERS", election_type=kind, topic_partitions=topics)
    (topic,) = response.replica_election_results
    return error(response), [(one.partition_id, error(one)) for one in topic.partition_result]


async def test_a_reassignment_is_listed_until_it_is_cancelled(kafka):
    await kafka.register(2)
    await kafka.create("t", [1], [1])
    response = await move(kafka, [2], [1, 2], allow_replication_factor_change=False)
    assert pick(response, "error_code error_message allow_replication_factor_change") == (0, None, False)
    assert error(response.responses[0].partitions) == ["NONE", "INVALID_REPLICATION_FACTOR"]
    (topic,) = (await kafka.ask("LIST_PARTITION_REASSIGNMENTS", topics=None)).topics
    assert pick(topic.partitions, "partition_index replicas adding_replicas removing_replicas") == [
        (0, [2, 1], [2], [1])
    ]
    other = [{"name": "t", "partition_indexes": [1]}]
    assert not (await kafka.ask("LIST_PARTITION_REASSIGNMENTS", topics=other)).topics
    assert error((await move(kafka, None, None)).responses[0].partitions) == [
        "NONE",
        "NO_REASSIGNMENT_IN_PROGRESS",
    ]


async def test_leaders_are_elected_by_type_for_named_partitions_or_all(kafka):
    await kafka.register(2)
    await kafka.create("t", [1, 2], [1, 2])
    await move(kafka, [2, 1])
    assert await elect(kafka, 7, [0, 3]) == (
        "INVALID_REQUEST",
        [(0, "INVALID_REQUEST"), (3, "INVALID_REQUEST")],
    )
    assert await elect(kafka, 1, [0, 1]) == ("NONE", [(0, "ELECTION_NOT_NEEDED"), (1, "ELECTION_NOT_NEEDED")])
    assert await elect(kafka, 0, None) == ("NONE", [(0, "NONE")])


async def test_without_the_active_controller_each_partition_has_the_error(kafka, monkeypatch):
    monkeypatch.setattr(type(kafka.node.controller), "is_active", False)
    assert await elect(kafka, 0, [4]) == ("NOT_CONTROLLER", [(4, "NOT_CONTROLLER")])
    moved, listed = await move(kafka, None), await kafka.ask("LIST_PARTITION_REASSIGNMENTS")
    assert error([moved, *moved.responses[0].partitions, listed]) == ["NOT_CONTROLLER"] * 3
