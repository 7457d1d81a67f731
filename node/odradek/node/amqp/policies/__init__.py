"""Policies: arguments for all queues or exchanges of a virtual host whose names match a pattern.

* `policy` has the value and its check, `keys` what a definition may have, and `patterns` the regular expressions.
* `matching` finds the one policy that applies to a queue or an exchange, and `ties` those that lose by their name.
* `changes` makes the controller's records. A queue's row has its policy's name and its effective arguments, which
  change in the same log entry as the policy. An exchange's policy is looked up when needed, because the predeclared
  exchanges have no row.
* `client` lists and changes policies for a client.

Source: RabbitMQ 4.2.5's rabbit_policy.erl, rabbit_policies.erl and its queue types, for the rules.
"""
