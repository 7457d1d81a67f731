import asyncio

from tests.unit.node.api.kafka.handlers.responses import error

from odradek.storage.disk.port import DiskError


async def replicas(kafka, topics=None):
    """Directory, partition, whether it has bytes, lag, and whether it is a copy."""
    found = (await kafka.ask("DESCRIBE_LOG_DIRS", topics=topics)).results
    assert error(found) == ["NONE", "NONE"] and all(
        log_dir.total_bytes >= log_dir.usable_bytes > 0 for log_dir in found
    )
    return {
        (log_dir.log_dir, one.partition_index, one.partition_size > 0, one.offset_lag, one.is_future_key)
        for log_dir in found
        for topic in log_dir.topics
        for one in topic.partitions
    }


async def test_a_replica_moves_to_the_last_directory_named_and_is_a_future_replica_meanwhile(start, tmp_path):
    paths = {str(tmp_path / name) for name in "de"}
    kafka = await start(data=",".join(paths))
    await kafka.create("t", [1], [1])
    await kafka.produce(1, 1, 1)
    assert {found[1:3] for found in await replicas(kafka)} == {(0, True), (1, False)}
    first = [{"topic": "t", "partitions": [0]}]
    ((here, *_),) = await replicas(kafka, first)
    (there,) = paths - {here}
    dirs = [
        {"path": path, "topics": [{"name": "t", "partitions": indexes}]}
        for path, indexes in (("/no", [0, 1]), (there, [0]))
    ]
    kafka.node.log_moves._turns = turns = asyncio.Semaphore(0)
    (topic,) = (await kafka.ask("ALTER_REPLICA_LOG_DIRS", dirs=dirs)).results
    assert error(topic.partitions) == ["NONE", "LOG_DIR_NOT_FOUND"]
    assert await replicas(kafka, first) == {(here, 0, True, 0, False), (there, 0, False, 3, True)}
    turns.release()
    await kafka.until(lambda: kafka.node.log_dirs.future("t", 0) is None)
    assert await replicas(kafka, first) == {(there, 0, True, 0, False)}
    kafka.node.log_dirs.dirs[1].fail(DiskError("", "broken"))
    assert error((await kafka.ask("DESCRIBE_LOG_DIRS")).results) == ["NONE", "KAFKA_STORAGE_ERROR"]
