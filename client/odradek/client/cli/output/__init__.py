"""What commands show: tables, descriptions, progress and prompts. Start with `rendering`."""
