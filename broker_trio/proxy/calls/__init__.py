"""Handles the methods of MessagingService by requests to the masters.

A gRPC client gets a receipt handle with each received message. It passes the handle back to name
that message's reservation, for example to acknowledge the message.
"""
