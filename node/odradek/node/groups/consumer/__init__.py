"""Implements consumer groups (KIP-848) on top of `modern`. Start with `group`. `migration` has the classic members."""
