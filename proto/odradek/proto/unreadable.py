"""The reasons that nodes give for an object of tiered storage that cannot be read. `doctor` chooses its advice by them.

Any other reason says how the object is corrupt. None quotes the store, since its errors name the bucket and the keys.
"""

from typing import Final

MISSING: Final = "it is missing"
ARCHIVED: Final = "it is in a storage class for archives"
DENIED: Final = "the store denies access to it"
FAILING: Final = "the store fails to send it"
