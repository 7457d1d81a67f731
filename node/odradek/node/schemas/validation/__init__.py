"""Keeps records without the id of a registered schema out of the topics with `confluent.{key,value}.schema.validation`.

`gate` decides on each batch, `ids` checks its records, and `registry_reads` looks for ids that the node does not know.
"""
