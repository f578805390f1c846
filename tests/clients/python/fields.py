"""Integers of a chosen width in field tables. By itself, pika writes only those of 32 and 64 bits."""

import struct

import pika.data

# The format of `struct` for each field type.
INTEGERS = {b"b": ">b", b"B": ">B", b"s": ">h", b"u": ">H", b"I": ">i", b"i": ">I", b"l": ">q"}


class _Encoded(bytes):
    """A field value as it is on the wire."""


def integer(kind, value):
    """Returns a value that is written with this field type."""
    return _Encoded(kind + struct.pack(INTEGERS[kind], value))


def _encode_value(pieces, value, original=pika.data.encode_value):
    if not isinstance(value, _Encoded):
        return original(pieces, value)
    pieces.append(value)
    return len(value)


pika.data.encode_value = _encode_value
