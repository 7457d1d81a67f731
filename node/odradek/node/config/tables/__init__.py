"""The tables of all broker settings, one file for each subject. `config/row` explains the columns.

Source: the names, types, defaults and update modes of Kafka 4.4.0 (KafkaConfig, DynamicBrokerConfig,
StandardAuthorizer). Where a default differs here, `doc` gives Kafka's.
"""
