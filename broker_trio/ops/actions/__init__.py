"""Plans, checks and applies everyday changes, for the command line and the console."""
