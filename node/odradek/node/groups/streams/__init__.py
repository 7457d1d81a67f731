"""Implements streams groups (KIP-1071). `topology` derives their tasks and internal topics."""
