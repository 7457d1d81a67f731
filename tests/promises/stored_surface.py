"""Lists the layouts of what a node stores. A change in both writer and reader would pass most other tests: the stored
data lacks some types of records, and a node silently does without some files that it cannot read."""

from enum import IntEnum
from importlib import import_module
from inspect import get_annotations
from struct import Struct

from odradek.node.metadata import records as metadata_records
from odradek.node.queues.state.progress import ShareProgress
from odradek.proto.kafka.schema import Message, parse_versions, resolve

#: The modules of `odradek.node` that define records of the coordinator shards.
SHARD_RECORDS = "groups.records", "groups.share.records", "transactions.records", "offsets_view.shard_view"
#: The modules whose constants are the names, magic bytes, layouts and enums of files.
FILE_FORMATS = {
    "node": "coordinator.shard_count log_dirs.missing_logs metadata.tables quorum.known_voters transactions.states",
    "raft": "host store.snapshot_store store.wal_format",
    "storage": "disk.lost_cache producers.producer_entry producers.txn_index segment.time_index",
    "storage.directory": "checkpoints folder_names journal_format log_dir",
    "storage.log": "cleaner_checkpoint purge_point",
}


def stored_constants():
    for package, modules in FILE_FORMATS.items():
        for module in (import_module(f"odradek.{package}.{name}") for name in modules.split()):
            own = get_annotations(module)
            for name, value in vars(module).items():
                if name in own and isinstance(value, str | bytes | Struct):
                    text = repr(value.format if isinstance(value, Struct) else value)
                    yield f"stored constants of {package}", [text.replace(" ", r"\x20")]
                elif value in IntEnum.__subclasses__() and value.__module__ == module.__name__:
                    yield f"stored enum {name}", [f"{member.value}:{member.name}" for member in value]


def stored_records():
    classes = {cls: f"metadata {number}" for number, cls in metadata_records._CLASSES.items()}
    modules = [import_module(f"odradek.node.{name}").__name__ for name in SHARD_RECORDS]
    classes |= {cls: f"shard {cls.INFO.key}" for cls in Message.__subclasses__() if cls.__module__ in modules}
    for cls, name in (classes | {ShareProgress: "share progress"}).items():
        for version in range(cls.INFO.versions.first, cls.INFO.versions.last + 1):
            yield from layout(f"stored record {name} version {version}", cls, version)


def layout(path, cls, version):
    fields = [field for field in cls.FIELDS if version in parse_versions(field.versions)]
    untagged = []
    for field in fields:
        word = f"{field.name}:{field.kind}"
        element = resolve(cls, field) if field.element else None
        if isinstance(element, str):
            word += f":{element}"
        elif element:
            yield from layout(f"{path} {field.name}", element, version)
        if field.tag is None:
            untagged.append(word)
        else:  # the default is what an earlier release's record means
            yield path, [f"tag{field.tag}:{word}={field.default}"]
    yield path, [",".join(untagged)]
