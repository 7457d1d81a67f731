"""The client's gRPC connections and calls. Start with `cluster`, which chooses a node, then `node_link`.

`rpc` describes a method of the API, and `admin_calls` sends the requests of `Admin`.

How a client connects:

1. `client/connection/node_link` opens a gRPC channel to an address that the user gave, or that `client/connecting`
   finds as the command does, and asks the node for its cluster id.
2. `client/connection/cluster` sends that id with each call. The node's `api/grpc/server` refuses a call for another
   cluster.
3. The client connects to each partition's leader at its advertised address. If that fails, or leads to another cluster,
   the client sends its records to a node that it can reach, and that node forwards them.
"""
