"""Computes the target assignments of consumer groups (`uniform`, `range`) and of streams groups (`sticky`).

Each assignor is a pure generator for `common/slices`, and its result depends only on its arguments. Start with `spec`.
"""
