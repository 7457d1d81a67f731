"""The cluster's metadata: the records of its log, the immutable image that they add up to, and the delta between two
images.

Start with `image`.
"""
