"""The errors of finding a cluster's address and login."""


class SettingsError(ValueError):
    """An address, a login, a profile or the profiles file is invalid."""


class UnknownProfileError(SettingsError):
    """There is no profile of that name."""
