"""What a registry asks about a schema of any format. Each function blocks, and may raise `SchemaError`.

A format's library is imported at its first use, so a node that only names these functions loads none."""

import base64
import hashlib
import json
from itertools import islice

from odradek.proto.schemas.schema import (
    MAX_PROBLEMS,
    CompatibilityPolicy,
    Schema,
    SchemaError,
    canonical_json,
    read_json,
)


def identity(schema: Schema, strict: bool = True) -> str:
    """A digest that is the same however a client prints the schema. It covers the references, except in JSON.

    Registries store it, so it must never change. Without `strict`, flaws pass that other registries accept,
    such as a hyphen in an Avro name or a default of the wrong type."""
    schema.check_limits()
    if schema.format == "AVRO":
        from odradek.proto.schemas import avro

        avro.parse(schema)
        types = avro.resolve(schema)
        content, flaws = types.inlined(types.root, set()), list(types.flaws())
    elif schema.format == "JSON":
        from odradek.proto.schemas.json_schema.parsing import parse

        content, flaws = read_json(schema.text), parse(schema).flaws
    else:
        from odradek.proto.schemas.protobuf import normal_form

        content, flaws = normal_form.content(schema), []
    if strict and flaws:
        raise SchemaError(flaws[0])
    return hashlib.sha256(canonical_json([schema.format, content]).encode()).hexdigest()


def full_identity(schema: Schema) -> str:
    """A digest of a Protobuf schema that also covers what `identity` ignores, such as options that are not declared."""
    from odradek.proto.schemas.protobuf.ignored import ignored_by_file

    return hashlib.sha256(canonical_json([identity(schema), ignored_by_file(schema)]).encode()).hexdigest()


def render(schema: Schema, style: str = "text") -> str:
    """The schema as "text" or "normalized", Protobuf also "serialized", and Avro "resolved" without references."""
    normalize = style == "normalized"
    schema.check_limits()
    if schema.format == "AVRO":
        from odradek.proto.schemas import avro

        if not normalize and style != "resolved":
            return avro.without_comments(schema.text)
        types = avro.resolve(schema)
        root = types.root if normalize else types.inlined(types.root, set())
        return json.dumps(root, separators=(",", ":"), ensure_ascii=False)
    if not normalize and (schema.format == "JSON" or schema.is_serialized == (style == "serialized")):
        return schema.text
    if schema.format == "JSON":
        return json.dumps(read_json(schema.text), separators=(",", ":"), ensure_ascii=False, sort_keys=True)
    return _render_protobuf(schema, style)


def _render_protobuf(schema: Schema, style: str) -> str:
    from odradek.proto.schemas.protobuf import ignored, normal_form, numbering, parsing, printing, stand_ins

    if style == "serialized":
        file = stand_ins.file_as_written(parsing.parse(schema)[-1])
        return base64.b64encode(file.SerializeToString()).decode()
    normalize = style == "normalized"
    file = normal_form.normalized(schema) if normalize else parsing.with_options(schema)
    if ignored.ignored_parts(schema, schema.text):  # Printing would lose them.
        return schema.text
    spell_out = not normalize and any(place.is_disputed for place in numbering.places(file))
    return stand_ins.as_written(printing.ProtoPrinter(file, spell_out).text())


def incompatibilities(
    reader: Schema, writer: Schema, policy: CompatibilityPolicy = CompatibilityPolicy.STRICT
) -> list[str]:
    """Why `reader` cannot read all that was written with `writer`. Each sentence names its field."""
    reader.check_limits()
    writer.check_limits()
    if reader.format != writer.format:
        return [f"The reader's schema type is {reader.format}, and the writer's is {writer.format}"]
    if reader.format == "JSON":
        from odradek.proto.schemas.json_schema import compatibility

        return list(islice(compatibility.compare(reader, writer, policy), MAX_PROBLEMS))
    if reader.format == "AVRO":
        from odradek.proto.schemas.avro import compare
    else:
        from odradek.proto.schemas.protobuf.compatibility import compare
    return list(islice(compare(reader, writer), MAX_PROBLEMS))
