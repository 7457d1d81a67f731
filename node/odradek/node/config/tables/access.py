"""Broker settings: authorization and the audit log.

Facts only, of Kafka 4.4.0 (KafkaConfig, StandardAuthorizer), in the notation of `definitions`.
"""

from __future__ import annotations

ROWS: tuple[tuple[str, str, str | None, str, str, str], ...] = (
    ("allow.everyone.if.no.acl.found", "BOOLEAN", "false", "", "mr+i",
     "Whether everyone may use a resource that no ACL applies to."),
    ("authorizer.class.name", "STRING", "", "", "lr+",
     "With org.apache.kafka.metadata.authorizer.StandardAuthorizer, ACLs decide what clients may do."),
    ("super.users", "STRING", "", "", "mr+i", "The principals that may do everything, separated by semicolons."),
    ("odradek.audit.events", "LIST", "denied,change,login_failed", "denied|change|login_failed|login|allowed", "lr+",
     "The kinds of events in the audit log."),
    ("odradek.audit.log", "STRING", "", "", "mr+", "The path of the audit log, or stdout. If empty, there is none."),
)  # fmt: skip
