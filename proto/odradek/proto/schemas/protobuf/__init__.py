"""Protobuf schemas, which are .proto text or descriptors. Start with `parsing`.

`mending` and `stand_ins` let protoc compile what only Confluent's parser accepts, and `ignored` lists what they drop.
`late_zeros` adapts such a schema for reading and writing records.
"""
