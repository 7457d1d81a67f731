"""Turns keys and values in Confluent's wire format into JSON, for the console and the command. Start at `wire`.

Avro's dates and times become ISO 8601, its bytes base64, and a union its bare value. Protobuf follows its own JSON
mapping, with the schema's field names and with defaults. Decimals of both are exact numbers. A record with a JSON
Schema is not validated. `encoding` does the reverse. These fields are added:

* `@type` names a record or a message where the schema allows several.
* `@branches` names the branches of an Avro record's unions, where the encoder might give a string to another.
* `@value` has an Avro value that is no record, if it needs `@branches`.
* `@indexes` has a record's message indexes, if its writer counted otherwise than the descriptor (`protobuf/numbering`).
* `@unknown_bytes` counts the bytes that the schema does not describe.
* `@bytes` is the data of an `Any` of an unknown type.
"""
