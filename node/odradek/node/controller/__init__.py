"""Holds the active controller, and the pure rules that turn its requests into metadata records. Start with
`controller`, then read the rules of one subject, such as `topics` or `elections`.
"""
