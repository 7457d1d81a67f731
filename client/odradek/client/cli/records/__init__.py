"""The input of `odradek produce` and the output of `consume`. Start with `input_format` and `record_format`."""
