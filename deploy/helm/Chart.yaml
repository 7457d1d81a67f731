apiVersion: v2
name: odradek
description: A Kafka-compatible distributed log
type: application
# The chart's own version. The value `image` chooses the release of Odradek.
version: 1.5.0
kubeVersion: ">=1.25.0-0"
