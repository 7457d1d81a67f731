"""Declares, finds, counts, purges and deletes queues. Start at `catalog`, which is `node.queues.catalog`.

There are two kinds of queue:

* A *declared* queue, which AMQP makes, is a row in the metadata with a topic and a group of the same name. `catalog`
  has its calls, `declared_configs` its configs, and `changes` the way to the controller. `asking` repeats requests.
* A *native* queue is a share group that reads queue topics. `native` has its calls. `creation` makes one from a `spec`,
  with `topics`, `configs` and `start`. `bindings` and `deletion` change it, and `lookup` finds its parts.
  `mistaken_names` warns of a topic whose publishers probably mean a queue.
"""
