"""Changes the metadata of declared queues and of what routes messages to them.

Start with `amqp_topology`, which has the queues of AMQP and SQS, and AMQP's exchanges and bindings. `sns_topology` has
SNS's topics and subscriptions, and `move_tasks` the tasks that redrive dead letters.
"""
