"""The checks of a produced record batch before it is appended. Start with `batch_validator`."""
