"""The base class of our option types: Click's `ParamType`, usable as `ParamType[int]`.

Click accepts the subscript only since 8.4, so this module adds it for older versions.
"""

from typing import TYPE_CHECKING, Any, Self

import click

__all__ = ["ParamType"]

if TYPE_CHECKING:
    from click import ParamType
else:

    class ParamType(click.ParamType):
        """The base of our types of options.

        `ParamType[int]` is the class itself: only type checkers read the brackets.
        """

        def __class_getitem__(cls, _value: Any) -> type[Self]:
            return cls
