"""The make targets that run the tests which `make test` leaves out."""

#: `make test` leaves out the tests with these markers. By marker and folder, the target that runs them.
TARGETS = {
    "long": {
        "sim": "sim",
        "property": "sim",
        "compat": "test-clients",
        "apis": "test-clients",
        "jepsen": "jepsen",
        "fuzz": "fuzz",
    },
    "clients": {"compat": "test-clients", "languages": "test-languages"},
}
