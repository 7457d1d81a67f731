"""Code that all parts of Odradek share, and that belongs to no protocol.

Start with `slices`, which runs long work without blocking the event loop.
"""
