"""The SQL92 filters of RocketMQ, which select messages by their properties.

`compiler` reads an expression and builds it from `terms`; `java_numbers` reads properties as
numbers, and `matching` finds them. docs/client/filters.md describes the language.
"""
