"""The definitions of broker settings, one row for each, by subject. `config/definitions` explains the columns."""
