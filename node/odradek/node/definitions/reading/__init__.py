"""Reads definitions files. Start at `files`, which chooses between `json_text` and `yaml_text`.

Both fill a `document` in short steps, because a library's own loader would hold the event loop for a large file.
"""
