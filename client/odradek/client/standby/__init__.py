"""A second cluster that follows the backups of the first, behind `odradek standby`. It is no public API of the client.

A standby is a restore that has not ended. `follow` finds each new complete backup, and `catch_up` appends its records
to hidden copies of the topics. `history` and `sizes` decide whether a copy is continued, or must be filled again.
`promote` fences the follower, catches up once more, and ends the restore. `state` has what the standby knows of all
this, so that any command can continue the work of one that was killed. `checks` refuses a wrong cluster or backup.
"""
