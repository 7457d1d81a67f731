"""Turns JSON into keys and values in Confluent's wire format, for the console and the command. Start at `wire`.

It reads what `decoding` prints. What would be lost or cut is refused with the path of its field, as a `values.Misfit`.
`avro` and `protobuf` write their formats, and `json_schema` only validates. `cells` reads the rows of a table.
"""
