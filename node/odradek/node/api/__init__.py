"""The protocols that clients speak: `kafka`, `grpc` and `http`.

They only translate, and do not import each other; the rules and the state are in the folder of each feature.
"""
