"""The text that earlier versions of Python gave a value. Records outlive an upgrade of Python, and
their keys and digests contain that text."""

import enum
import functools
import operator
import re
from typing import Any, Optional

#: an IPv4-mapped address, as Python writes it since 3.13
_MAPPED_ADDRESS = re.compile(r"::ffff:([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})\.([0-9]{1,3})(?![0-9])")


def may_have_changed(value: Any) -> bool:
    """Reports whether an earlier Python may have given a field of a key template another text."""
    return isinstance(value, enum.Enum) or not isinstance(value, str) and "::ffff:" in str(value)


def text_with_hex_addresses(text: str) -> str:
    """Returns text with its IPv4-mapped addresses as up to Python 3.12: ::ffff:102:304 for ::ffff:1.2.3.4."""

    def in_hex(found: re.Match[str]) -> str:
        a, b, c, d = map(int, found.groups())
        return f"::ffff:{a << 8 | b:x}:{c << 8 | d:x}" if max(a, b, c, d) < 256 else found[0]

    return _MAPPED_ADDRESS.sub(in_hex, text)


def with_hex_addresses(content: Any) -> Any:
    """Returns JSON in which each string that is an IPv4-mapped address is in hex. A scope or a prefix length may follow it."""
    if isinstance(content, dict):
        members = {with_hex_addresses(name): with_hex_addresses(item) for name, item in content.items()}
        return members if len(members) == len(content) else content  # otherwise it has both spellings of a name
    if isinstance(content, list):
        return [with_hex_addresses(item) for item in content]
    if isinstance(content, str) and (found := _MAPPED_ADDRESS.match(content)) and content[found.end():][:1] in ("", "%", "/"):
        return text_with_hex_addresses(content)
    return content


def former_enum_field(member: enum.Enum, conversion: Optional[str]) -> Any:
    """Returns what Python 3.10 formatted for a member in a template, or the member if its class decides that."""
    kind: Any = type(member)
    if conversion in ("r", "a"):
        return f"<{_former_enum_name(member)}: {member.value!r}>" if kind.__repr__ is enum.Flag.__repr__ else member
    if kind.__str__ not in (enum.Enum.__str__, enum.Flag.__str__, int.__repr__):
        return member
    if conversion == "s":
        return _former_enum_name(member)
    if kind.__format__ is not enum.Enum.__format__:
        return member
    return _former_enum_name(member) if kind._member_type_ is object else member.value


def _former_enum_name(member: enum.Enum) -> str:
    """Up to Python 3.10, a combination of flags named all members that it contains, the highest first."""
    kind = type(member)
    if not isinstance(member, enum.Flag) or member.name in kind.__members__:
        return f"{kind.__name__}.{member.name}"
    parts = [part for part in set(kind.__members__.values()) if part.value and part.value & member.value == part.value]
    if member.value != functools.reduce(operator.or_, (part.value for part in parts), 0):
        raise ValueError("the flag has unnamed bits, and the names of its other bits are the key of another value")
    names = [str(part.name) for part in sorted(parts, key=lambda part: part.value, reverse=True)]
    return f"{kind.__name__}.{'|'.join(names) or member.value}"
