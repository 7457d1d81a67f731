"""The requests and responses of all Kafka APIs, generated except for `between_nodes`. `index` lists the APIs."""
