"""Writes the generated pages."""

from scripts.reference import pages

for page, text in pages().items():
    page.write_text(text, encoding="utf-8")
