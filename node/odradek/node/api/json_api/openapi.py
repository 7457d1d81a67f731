"""Describes the JSON API in OpenAPI 3.1, from the descriptors and the comments of the .proto files.

Source: spec.openapis.org/oas/v3.1.0.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from odradek.common.slices import Steps
from odradek.common.version import VERSION
from odradek.node.api.grpc.methods import MethodType
from odradek.node.api.http.responses import HTTP_STATUS, JSON
from odradek.node.api.json_api.calls import ApiMethod
from odradek.node.api.json_api.comments import comments_of
from odradek.node.api.json_api.fields import FORMATS, JsonField, fields_of
from odradek.node.api.json_api.read_only import READING

_Schema = dict[str, Any]

_ABOUT: Final = (
    "The gRPC API of Odradek as JSON, in the unary form of the Connect protocol. Descriptions name fields as the .proto"
    " files do, such as `page_size` for `pageSize`, and a request may use either. Methods with streams need gRPC."
)
_TEXT: Final = {"type": "string"}
_SCALARS: Final[Mapping[str, _Schema]] = {
    "bool": {"type": "boolean"},
    "bytes": {"type": "string", "format": "byte", "contentEncoding": "base64"},
    "double": {"anyOf": [{"type": "number", "format": "double"}, {"enum": ["NaN", "Infinity", "-Infinity"]}]},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": ["string", "integer"], "format": "int64", "pattern": "^-?[0-9]+$"},
    "string": _TEXT,
}
_FAILURE: Final = {
    "type": "object",
    "required": ["code", "message", "reason"],
    "properties": {
        "code": {"type": "string", "enum": sorted(status.name.lower() for status in HTTP_STATUS)},
        "message": _TEXT,
        "reason": _TEXT | {"description": "The name of Kafka's error, such as UNKNOWN_TOPIC_OR_PARTITION."},
        "metadata": {"type": "object", "additionalProperties": _TEXT},
        "retryDelayMs": {
            "type": "integer",
            "description": "If not 0, the same call may succeed this much later.",
        },
        "details": {
            "type": "array",
            "items": {"type": "object", "properties": {"type": _TEXT, "value": _TEXT}},
        },
    },
}
_PARAMETERS: Final = {
    "Connect-Timeout-Ms": ({"type": "integer", "minimum": 1}, "How long the client waits for the response."),
    "Connect-Protocol-Version": (
        {"type": "integer", "enum": [1]},
        "Says that keys and values are in base64. Without it or `format=base64`, one that could be a word is refused.",
    ),
    "client-id": (_TEXT, "The client id, for quotas and the audit log."),
}
_FORMAT: Final = {
    "name": "format",
    "in": "query",
    "schema": {"type": "string", "enum": FORMATS, "default": "base64"},
    "description": "How the response has keys, values and the values of headers: as `value`, `valueText` or"
    " `valueJson`. What is not JSON comes as text, and what is not UTF-8 in base64.",
}
_ALTERNATIVES: Final[Mapping[str, tuple[_Schema, str]]] = {
    "text": (_TEXT, "as text, which is stored in UTF-8"),
    "json": ({}, "as any JSON value, also null, which is stored exactly as it is written"),
}


def describe(rpcs: Mapping[str, ApiMethod]) -> Steps[bytes]:
    """Return the description of the unary methods in `rpcs`, as JSON."""
    schemas: dict[str, _Schema] = {"Failure": _FAILURE}
    paths, tags = {}, {}
    for name, (method, rpc) in rpcs.items():
        if method.type is MethodType.UNARY:
            service = rpc.containing_service
            tags[service.name] = {"name": service.name, **_described(service)}
            paths[f"/{name}"] = {"post": _operation(name, rpc, schemas)}
            yield
    parameters = {
        name: {"name": name, "in": "header", "schema": schema, "description": text}
        for name, (schema, text) in _PARAMETERS.items()
    }
    document = {
        "openapi": "3.1.0",
        "info": {"title": "Odradek", "version": VERSION, "description": _ABOUT},
        "servers": [{"url": "."}],
        "security": [{}, {"password": []}, {"token": []}],
        "tags": list(tags.values()),
        "paths": paths,
        "components": {
            "schemas": schemas,
            "parameters": parameters | {"format": _FORMAT},
            "securitySchemes": {
                "password": {"type": "http", "scheme": "basic"},
                "token": {"type": "http", "scheme": "bearer"},
            },
        },
    }
    return json.dumps(document).encode()


def _operation(name: str, rpc: Any, schemas: dict[str, _Schema]) -> _Schema:
    def content(schema: _Schema) -> _Schema:
        return {"content": {JSON: {"schema": schema}}}

    parameters = [*_PARAMETERS, "format"] if _has_records(rpc.output_type) else [*_PARAMETERS]
    return {
        "operationId": rpc.name,
        "tags": [rpc.containing_service.name],
        **_described(rpc.containing_service, rpc.name),
        "x-read-only": name in READING,
        "parameters": [{"$ref": f"#/components/parameters/{one}"} for one in parameters],
        "requestBody": {"required": True, **content(_reference(rpc.input_type, schemas))},
        "responses": {
            "200": {"description": "The response.", **content(_reference(rpc.output_type, schemas))},
            "default": {
                "description": "The call has failed.",
                **content({"$ref": "#/components/schemas/Failure"}),
            },
        },
    }


def _has_records(message: Any) -> bool:
    return any(
        one.alternatives or (one.kind == "message" and _has_records(one.type)) for one in fields_of(message)
    )


def _reference(descriptor: Any, schemas: dict[str, _Schema]) -> _Schema:
    """Return a reference to the schema of a message or an enum, and add that schema and those that it needs."""
    if descriptor.name not in schemas:
        schema = schemas[descriptor.name] = _described(descriptor)
        if hasattr(descriptor, "values"):
            comments = comments_of(descriptor.file.name)
            names = [one.name for one in descriptor.values]
            lines = [
                f"* `{name}`: {text}" for name in names if (text := comments[f"{descriptor.name}.{name}"])
            ]
            text = "\n".join((schema.get("description", ""), "", *lines)).strip()
            schema |= {"type": "string", "enum": names, "description": text}
        else:
            fields = fields_of(descriptor)
            schema["type"] = "object"
            schema["properties"] = {one.json_name: _property(descriptor, one, schemas) for one in fields}
            for field in fields:
                for other in field.alternatives:
                    kind, text = _ALTERNATIVES[other.format]
                    description = f"Instead of `{field.json_name}`: the same {text}."
                    schema["properties"][other.json_name] = kind | {"description": description}
    return {"$ref": f"#/components/schemas/{descriptor.name}"}


def _property(message: Any, field: JsonField, schemas: dict[str, _Schema]) -> _Schema:
    value = fields_of(field.type)[1] if field.is_map else field
    schema = _reference(value.type, schemas) if value.type else _SCALARS[value.kind]
    if field.is_map:
        schema = {"type": "object", "additionalProperties": schema}
    elif field.is_repeated:
        schema = {"type": "array", "items": schema}
    schema = schema | _described(message, field.name)
    others = [one.json_name for one in fields_of(message) if one is not field and one.oneof == field.oneof]
    if field.oneof and others:
        schema["description"] = (
            f"{schema.get('description', '')} Not together with {', '.join(others)}.".strip()
        )
    return schema


def _described(descriptor: Any, member: str = "") -> _Schema:
    text = comments_of(descriptor.file.name).get(f"{descriptor.name}.{member}".removesuffix("."))
    return {"description": text} if text else {}
