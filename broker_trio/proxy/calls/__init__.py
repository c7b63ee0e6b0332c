"""Handles the methods of MessagingService by requests to the masters."""
