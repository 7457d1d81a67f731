"""The broker settings for authorization and the audit log."""

from odradek.node.config.row import SUPPORTED, Row

ROWS = (
    Row("allow.everyone.if.no.acl.found", "BOOLEAN", "false", "", SUPPORTED, is_internal=True,
        doc="Whether every user may access a resource, such as a topic, that has no ACLs. If false, only super users"
        " may access such a resource."),
    Row("authorizer.class.name", "STRING", "", "", SUPPORTED,
        doc="Set this to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs. If it is empty,"
        " every client may do everything."),
    Row("super.users", "STRING", "", "", SUPPORTED, is_internal=True,
        doc="Users who may do everything regardless of ACLs, separated by semicolons, as in `User:admin;User:node`."),
    Row("odradek.audit.events", "LIST", "denied,change,login_failed", "denied|change|login_failed|login|allowed",
        SUPPORTED,
        doc="Events that the node writes to the audit log: failed and passed permission checks (`denied`,"
        " `allowed`), administrative requests (`change`), and failed and successful authentications (`login_failed`,"
        " `login`)."),
    Row("odradek.audit.log", "STRING", "", "", SUPPORTED,
        doc="Path of the audit log file, or `stdout`. If it is empty, the node writes no audit log."),
)  # fmt: skip
