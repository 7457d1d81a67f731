"""The protobuf schema of Raft between nodes, and the modules that `proto/tools/compile_protos.py` generates from it."""
