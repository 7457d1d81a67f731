"""The broker settings for authorization and the audit log."""

from odradek.node.config.row import SUPPORTED, Row

ROWS = (
    Row("allow.everyone.if.no.acl.found", "BOOLEAN", "false", "", SUPPORTED, is_internal=True,
        doc="Whether everyone may use a resource that no ACL applies to."),
    Row("authorizer.class.name", "STRING", "", "", SUPPORTED,
        doc="With org.apache.kafka.metadata.authorizer.StandardAuthorizer, ACLs decide what clients may do."),
    Row("super.users", "STRING", "", "", SUPPORTED, is_internal=True,
        doc="The principals that may do everything, separated by semicolons."),
    Row("odradek.audit.events", "LIST", "denied,change,login_failed", "denied|change|login_failed|login|allowed",
        SUPPORTED,
        doc="The kinds of events in the audit log."),
    Row("odradek.audit.log", "STRING", "", "", SUPPORTED,
        doc="The path of the audit log, or stdout. If empty, there is none."),
)  # fmt: skip
