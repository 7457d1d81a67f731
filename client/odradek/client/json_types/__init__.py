"""Writes and reads typed messages with pydantic, and refuses to send an object that would arrive changed.

* `writing` turns objects into JSON. `round_trip` reads each one back before it is sent, and compares the two.
* `reading` builds the validator of a type. `stand_ins` describes the type to pydantic, `models` checks a pydantic
  model, and `unions` says which unions can be read without a guess. `subclasses` and `decimals` keep pydantic from
  dropping the fields of a subclass and the digits of a number.
* `hints` takes type hints apart, and `framing` finds the JSON in Confluent's wire format.

Importing pydantic takes long. So `serializers` imports all but `framing` only when a program first needs them.
"""
