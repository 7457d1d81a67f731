"""TLS, authentication, authorization and the audit log.

Start with `authentication/authenticator` and `authorization/access`. `dialer` opens secured connections to other nodes,
and `findings` lists what is unsafe about a node's configuration. `aws_findings` adds the attributes of SQS and SNS that
have no effect.

How a client's access is checked:

1. `security/tls/transport` decrypts the connection.
2. `api/kafka/login` admits only version negotiation and authentication until `security/authentication/authenticator`
   has accepted the client. gRPC and HTTP pass their `authorization` header to the same authenticator. For SQS and SNS,
   `api/aws/admission` checks each request's signature with an access key.
3. `quotas/buckets` counts the request. The node stops reading from a client that exceeds its quota.
4. `security/authorization/rules` finds the topics and groups that the request names. `security/authorization/access`
   checks the ACLs for each, and the owner of an exclusive queue. `security/audit` logs the decision.
5. The router gives the allowed part of the request to the handler, and adds errors for the rest to the response.

Users, ACLs and quotas are part of the metadata. Controllers authenticate to each other in the same way, before
`quorum/controller_connections` hands the connection to Raft.
"""
