"""The larger parts of `odradek cluster`: `health`, `features`, and the warnings of `reassign`."""
