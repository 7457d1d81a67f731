"""The unary methods of the gRPC API as JSON, on the HTTP listener, in the form of the Connect protocol.

Start with `serving`, then `calls`. `protocol` has Connect's headers and errors, and `read_only` the methods that a
read-only node offers. `from_json` and `to_json` convert messages by their `fields`, with the help of `scalars`
and `outline`. `openapi` describes the API, with the `comments` of the .proto files.
"""
