"""The commands `backup` and `standby`, with the options and reports that they share. Start with `backup`."""
