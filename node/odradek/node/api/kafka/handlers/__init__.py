"""The handlers of Kafka's APIs, one module for each family of requests.

A handler translates a request into calls of a feature and builds the response; `api/kafka/table` lists them all.
"""
