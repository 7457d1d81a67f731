apiVersion: v2
name: odradek
description: A distributed log and message queue for clients of Kafka, RabbitMQ, SQS and SNS
type: application
# The chart's own version. The value `image` chooses the release of Odradek.
version: 1.6.0
kubeVersion: ">=1.25.0-0"
