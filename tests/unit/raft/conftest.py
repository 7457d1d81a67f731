import os

# As the transport sets it, before any test imports gRPC.
os.environ.setdefault("GRPC_VERBOSITY", "NONE")
