"""The protobuf schemas of Raft and of client metrics, and what `proto/tools/compile_protos.py` generates from them."""
