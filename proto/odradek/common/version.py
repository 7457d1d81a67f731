"""The version of Odradek, as in `pyproject.toml`. To ask `importlib.metadata` for it would cost each node 1.5 MB."""

VERSION = "0.1.0"
