"""Utilities for all parts of Odradek. Start with `slices`, which keeps long work from blocking the event loop."""
