"""The protocols that clients speak. They only translate: the rules and the state are in the folder of each feature.

`kafka`, `grpc`, `amqp` and `aws` (SQS and SNS) have listeners of their own, and do not import each other.

`http` is the HTTP listener, with the logins and the limits of all that it serves. It serves `metrics` itself.
`http_apis` hands the other requests to `json_api` (the gRPC API as JSON), `management` (RabbitMQ's management API),
`registry` (the schema registry) and `console`.

`processes` has what the metrics and the health checks ask the other processes of a host.
"""
