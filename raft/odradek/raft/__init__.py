"""Raft consensus: a pure core (`core/`), its files (`store/`) and its network (`transport/`). Start with `host`."""
