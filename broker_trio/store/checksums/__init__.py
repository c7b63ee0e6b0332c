"""Checksums cover every byte of the commit log, in files beside it.

pages.py   computes, encodes and compares them; files.py: keeps them on disk
chunks.py  reads a part of the log together with its checksums

Each 512-byte *sector* of the log has a CRC-32. A *page* holds those of 120 consecutive sectors,
which are 60 KiB of the log. A *checked chunk* is bytes of the log with their checksums.

A checksum is *original* if it was computed when its bytes were appended. A missing one can be
*adopted*: computed later from the bytes on disk, which may have been damaged by then.
"""
