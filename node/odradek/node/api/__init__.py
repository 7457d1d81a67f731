"""The protocols that clients speak: `kafka`, `grpc` and `http`, and `console`, which joins the last two.

`management` is RabbitMQ's HTTP API, which the console serves.

They only translate, and the first three do not import each other; the rules and the state are in the folder of each
feature.
"""
