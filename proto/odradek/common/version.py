"""The number of this release. The build reads it from here: to ask `importlib.metadata` would cost each node 1.5 MB."""

VERSION = "0.7.0"
