"""The input of `odradek produce` and the output of `consume`. Start with `input_format` and `record_format`.

`sending` writes what was read. `encoding` and `decoding` convert between JSON and the formats of the schema registry.
"""
