"""TLS, authentication, authorization and the audit log.

`dialer` opens secured connections to other nodes, and `findings` lists what is unsafe about a node. Start with
`authorization/access`.
"""
