"""Turns RabbitMQ's users and permissions into SCRAM users and ACLs, and never gives anybody more than RabbitMQ did.

`checker` decides whose entries may be loaded. `patterns` reads a permission's regular expressions, and `grants` chooses
the ACLs for them. `narrowing` finds the ACLs that a permission takes away. `password_hashes` notices a changed hash.
"""
